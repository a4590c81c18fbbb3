// Encrypts and decrypts personal values and their keys, with the same bytes as the other languages' libraries.
//
// A box is the base64 of a 12-byte nonce, the AES-256-GCM ciphertext and a 16-byte tag. The subject is its associated
// data. A subject's key has 64 bytes, and is boxed under one of the client's secrets. Its first half encrypts values.
// Its second half derives their nonces, so that a repeated request has the same bytes, and equal values otherwise don't.

import {
  createCipheriv,
  createDecipheriv,
  createHmac,
  createSecretKey,
  type KeyObject,
  randomBytes,
} from "node:crypto";

const CIPHER = "aes-256-gcm";
const [SECRET_BYTES, KEY_BYTES, NONCE_BYTES, TAG_BYTES, BLOCK_BYTES] = [32, 64, 12, 16, 32];
const GCM_OPTIONS = { authTagLength: TAG_BYTES };

/** One subject's key. */
export class Key {
  readonly #subject: Buffer;
  readonly #cipherKey: Uint8Array;
  readonly #bytes: Buffer;

  constructor(subject: Buffer, bytes: Buffer) {
    this.#subject = subject;
    this.#cipherKey = partOf(bytes, 0, KEY_BYTES / 2);
    this.#bytes = bytes;
  }

  /** Boxes a value's JSON. `number` counts the request's boxes from 0. Further associated data must enter the HMAC. */
  seal(json: string, requestId: string, number: number): string {
    const padded = Buffer.alloc(BLOCK_BYTES * Math.ceil(Buffer.byteLength(json) / BLOCK_BYTES), " ");
    padded.write(json);
    const counter = Buffer.alloc(4);
    counter.writeUInt32BE(number);
    const nonceKey = this.#bytes.subarray(KEY_BYTES / 2);
    const hmac = createHmac("sha256", nonceKey).update(counter).update(`${requestId}\0`).update(padded);
    return encrypt(this.#cipherKey, hmac.digest().subarray(0, NONCE_BYTES), this.#subject, padded);
  }

  /** Returns the padded JSON, or nothing for a bad box. */
  open(box: string): Buffer | undefined {
    return decrypt(this.#cipherKey, this.#subject, box);
  }
}

/** A client's secrets. The first boxes new keys, and any of them may open one. */
export class Secrets {
  readonly #secrets: KeyObject[];

  constructor(secrets: readonly Uint8Array[]) {
    const isSecret = (one: unknown) => ArrayBuffer.isView(one) && one.byteLength === SECRET_BYTES;
    if (!Array.isArray(secrets) || ![...secrets].every(isSecret)) {
      throw new TypeError(
        `secrets must be an array of ${SECRET_BYTES} bytes each, as in [Buffer.from(text, "base64")]`,
      );
    }
    this.#secrets = secrets.map((secret) => createSecretKey(secret));
    if (this.#secrets.some((secret) => new Set(secret.export()).size === 1)) {
      throw new TypeError(`a secret of ${SECRET_BYTES} equal bytes can be guessed: make one with crypto.randomBytes`);
    }
  }

  get isEmpty(): boolean {
    return this.#secrets.length === 0;
  }

  /** Returns the box of a new key. There must be a secret. */
  makeKey(subject: string): string {
    return encrypt(
      this.#secrets[0] as KeyObject,
      randomBytes(NONCE_BYTES),
      Buffer.from(subject),
      randomBytes(KEY_BYTES),
    );
  }

  /** Returns nothing if no secret fits. */
  openKey(subject: string, box: string): Key | undefined {
    const associated = Buffer.from(subject);
    for (const secret of this.#secrets) {
      const bytes = decrypt(secret, associated, box);
      if (bytes?.length === KEY_BYTES) return new Key(associated, bytes);
    }
    return undefined;
  }
}

/** A plain view costs less than a Buffer's `subarray`. */
function partOf(bytes: Buffer, start: number, end: number): Uint8Array {
  return new Uint8Array(bytes.buffer, bytes.byteOffset + start, end - start);
}

function encrypt(key: KeyObject | Uint8Array, nonce: Buffer, subject: Buffer, plain: Buffer): string {
  const cipher = createCipheriv(CIPHER, key, nonce, GCM_OPTIONS).setAAD(subject);
  return Buffer.concat([nonce, cipher.update(plain), cipher.final(), cipher.getAuthTag()]).toString("base64");
}

function decrypt(key: KeyObject | Uint8Array, subject: Buffer, box: string): Buffer | undefined {
  const bytes = Buffer.from(box, "base64");
  // Node's decoder skips what isn't base64.
  if (bytes.length < NONCE_BYTES + TAG_BYTES || bytes.toString("base64") !== box) return undefined;
  const tagStart = bytes.length - TAG_BYTES;
  const decipher = createDecipheriv(CIPHER, key, partOf(bytes, 0, NONCE_BYTES), GCM_OPTIONS);
  decipher.setAAD(subject).setAuthTag(partOf(bytes, tagStart, bytes.length));
  const plain = decipher.update(partOf(bytes, NONCE_BYTES, tagStart));
  try {
    decipher.final();
    return plain;
  } catch {
    return undefined;
  }
}
