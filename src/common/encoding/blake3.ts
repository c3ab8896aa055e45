/** BLAKE3. The binary of @napi-rs/blake-hash is optional, like that of the CRC, and is loaded on first use. */
import { createRequire } from 'node:module';
import { blake3 } from '@noble/hashes/blake3.js';

export interface Blake3 {
  update(bytes: Uint8Array): void;
  /** Returns the hash of the input so far. More input may follow. */
  digestBuffer(): Buffer;
}

/** For what the native module cannot do: copy a running hash, and run without a binary. Ten times slower. */
export class PortableBlake3 implements Blake3 {
  readonly #state: ReturnType<typeof blake3.create>;

  constructor(state = blake3.create()) {
    this.#state = state;
  }

  update(bytes: Uint8Array): void {
    this.#state.update(bytes);
  }

  copy(): PortableBlake3 {
    return new PortableBlake3(this.#state.clone());
  }

  digestBuffer(): Buffer {
    return Buffer.from(this.#state.clone().digest());
  }
}

/** The package's own types ask for a Buffer, but it takes any Uint8Array. */
interface Addon {
  readonly Blake3Hasher: new () => Blake3;
}

/** Null without the binary. */
let addon: Addon | null | undefined;

function loadAddon(): Addon | null {
  if (addon !== undefined) return addon;
  // The package finds the C library with a diagnostic report, which otherwise blocks on DNS for each open socket.
  Object.assign(process.report, { excludeNetwork: true });
  try {
    return (addon = createRequire(import.meta.url)('@napi-rs/blake-hash') as Addon);
  } catch {
    return (addon = null);
  }
}

export function isBlake3Accelerated(): boolean {
  return loadAddon() !== null;
}

export function startBlake3(): Blake3 {
  return new (loadAddon()?.Blake3Hasher ?? PortableBlake3)();
}
