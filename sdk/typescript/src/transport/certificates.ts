import { statSync } from "node:fs";
import { readText } from "../text-file.js";
import type { TlsConfig } from "./connection.js";

/** How often the files are checked for a renewal, in milliseconds. */
const CHECK_INTERVAL = 10_000;

/** PEM texts. */
export interface Certificates {
  ca?: string;
  cert?: string;
  key?: string;
}

/** Reads a client's TLS files, and reads them again when they are renewed. */
export class CertificateFiles {
  #certificates: Certificates = {};
  /** The modification times of the files from which `#certificates` was read. */
  #version: string | undefined;
  #checkedAt = Number.NEGATIVE_INFINITY;

  constructor(private readonly config: TlsConfig) {}

  /** Returns the same object until a file changes. It throws if a file cannot be read. */
  current(now: number): Certificates {
    if (now - this.#checkedAt < CHECK_INTERVAL) return this.#certificates;

    const { ca, cert, key } = this.config;
    const version = [ca, cert, key].map(modifiedAt).join();
    if (version !== this.#version) {
      this.#certificates = read(this.config);
      this.#version = version;
    }
    this.#checkedAt = now;
    return this.#certificates;
  }
}

function read({ ca, cert, key }: TlsConfig): Certificates {
  const certificates: Certificates = {};
  if (ca) certificates.ca = pem(ca);
  if (cert && key) {
    certificates.cert = pem(cert);
    certificates.key = pem(key);
  }
  return certificates;
}

/** Returns when the file of a setting was modified, or undefined if the setting names no file. */
function modifiedAt(setting: string | undefined): number | undefined {
  return setting && !isPem(setting) ? statSync(setting).mtimeMs : undefined;
}

/** Returns the PEM text of a setting, which is either that text or the path of a file. */
function pem(setting: string): string {
  return isPem(setting) ? setting : readText(setting);
}

function isPem(setting: string): boolean {
  return setting.includes("-----BEGIN");
}
