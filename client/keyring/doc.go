// Package keyring encrypts payloads and results, so that the servers never see plaintext. A Keyring
// is a client.Codec:
//
//	keys, err := keyring.Open("payload.keys")
//	...
//	c, err := client.New(client.Config{Codec: keys})
//
// Use 'rowlock key' to create and change key files. The first key in a file encrypts and any key
// decrypts, so keys can be rotated without downtime.
//
// This package is for applications; docs/reference/go-packages.md lists the others.
//
// # Format
//
// Encrypted data starts with the byte 0xF5, which never occurs in UTF-8 and so distinguishes it
// from JSON and other text:
//
//	0xF5 "rowlock" version (1) | key's ID (8) | nonce (24) | XChaCha20-Poly1305 of the data, with its tag (16)
//
// The cipher authenticates the header and the client.Codec subject. Nonces are random. With 24-byte
// nonces, one key can encrypt any number of tasks. AES-GCM would need subkeys or a new key after
// 2^32 messages, which a busy cluster can reach in a day.
//
// Version 2 is reserved for references to values that are stored elsewhere; see
// docs/guides/large-values.md.
package keyring
