// A codec that encrypts values, and stores the large ones in an S3 bucket.
import { createHash } from "node:crypto";
import type { S3 } from "@aws-sdk/client-s3";
import { type Codec, type Keyring, RetryAfter, RowlockError } from "@rowlock/sdk";

const ENCRYPTED = Buffer.from("\xf5rowlock\x01", "latin1"); // followed by the key's ID and the ciphertext
const REFERENCE = Buffer.from("\xf5rowlock\x02", "latin1"); // followed by the key's ID and the object's name
const KEY_ID_END = ENCRYPTED.length + 8;

const INLINE_BYTES = 256 << 10;
const TIMEOUT = 60_000;

export class BucketCodec implements Codec {
  private readonly keys: Keyring;
  private readonly s3: S3;
  private readonly bucket: string;

  constructor(keys: Keyring, s3: S3, bucket: string) {
    this.keys = keys;
    this.s3 = s3;
    this.bucket = bucket;
  }

  async encode(subject: string, data: Uint8Array): Promise<Uint8Array> {
    const sealed = this.keys.encode(subject, data);
    if (sealed.length <= INLINE_BYTES || subject.startsWith("output:")) return sealed;
    const name = nameOf(sealed);
    try {
      const abortSignal = AbortSignal.timeout(TIMEOUT);
      await this.s3.putObject({ Bucket: this.bucket, Key: name, Body: sealed }, { abortSignal });
    } catch (e) {
      // After any other error, a task would complete without its result.
      throw new RetryAfter(`cannot write the object ${name}: ${e}`, "1s");
    }
    return Buffer.concat([REFERENCE, sealed.subarray(ENCRYPTED.length, KEY_ID_END), Buffer.from(name)]);
  }

  async decode(subject: string, data: Uint8Array): Promise<Uint8Array> {
    if (!startsWith(data, REFERENCE)) return this.keys.decode(subject, data);
    const name = Buffer.from(data.subarray(KEY_ID_END)).toString("latin1");
    if (!/^[0-9a-f]{64}$/.test(name)) throw altered("the reference is damaged");
    const sealed = await this.download(name);
    // The keyring returns plaintext unchanged, which would get past refusePlain.
    if (nameOf(sealed) !== name || !startsWith(sealed, ENCRYPTED)) {
      throw altered(`the object ${name} is altered or not encrypted`);
    }
    return this.keys.decode(subject, sealed);
  }

  private async download(name: string): Promise<Uint8Array> {
    try {
      const abortSignal = AbortSignal.timeout(TIMEOUT);
      const { Body } = await this.s3.getObject({ Bucket: this.bucket, Key: name }, { abortSignal });
      return (await Body?.transformToByteArray()) ?? new Uint8Array();
    } catch (e) {
      // After any other error, a task that replays its steps would become a dead letter.
      throw new RetryAfter(`cannot read the object ${name}: ${e}`, "1s");
    }
  }
}

const nameOf = (sealed: Uint8Array): string => createHash("sha256").update(sealed).digest("hex");
const startsWith = (data: Uint8Array, prefix: Buffer): boolean => prefix.equals(data.subarray(0, prefix.length));
const altered = (message: string): Error => new RowlockError("invalid", message, { reason: "altered" });
