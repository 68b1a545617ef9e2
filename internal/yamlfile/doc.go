// Package yamlfile reads the files that people write in YAML or JSON: configuration files and
// schedule files.
//
// The work is linear in the size of a file after its aliases are expanded, and MaxBytes limits that
// size. Callers therefore let the YAML library only parse a file into nodes. Decoding the nodes
// with the library would compare each key of a mapping with every other key.
package yamlfile
