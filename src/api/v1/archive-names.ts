/** Turns object keys, which can be any text, into the paths of a ZIP archive that are safe to extract on any system. */

/** Separators, drive letters, control characters, and what else Windows forbids or drops from the end of a name. */
const UNSAFE_CHARACTER = /[\\:*?"<>|\p{Cc}]|[. ]$/gu;
const DEVICE_NAME = /^(?:con|prn|aux|nul|com\d|lpt\d) *(?:\.|$)/i;
const EXTENSION = /\.[^.]{0,16}$/;
/** File systems allow 255, and `toSafeName` may add one. */
const MAX_NAME_BYTES = 254;
const ENCODER = new TextEncoder();

export class ArchiveNames {
  /** The ID of each folder, and null for each file, by `toSlot`. The root has the ID 0. */
  readonly #slots = new Map<string, number | null>();
  /** The new names of the folders whose slot has a file. */
  readonly #renamedFolders = new Map<string, string>();

  /** The number of files and folders. */
  get size(): number {
    return this.#slots.size;
  }

  /**
   * Returns a relative path without dot segments. It conflicts with no earlier file or folder, even on a file system
   * that ignores case and Unicode normalization.
   */
  add(key: string): string {
    const segments = key.split('/');
    const file = segments.pop() ?? '';
    let parent = 0;
    const folders = segments.map((segment) => {
      let name = toSafeName(segment);
      const slot = toSlot(parent, name);
      if (this.#slots.get(slot) === null)
        name = this.#renamedFolders.getOrInsertComputed(slot, () => this.#findFreeName(parent, segment));
      parent = this.#slots.getOrInsert(toSlot(parent, name), this.size + 1) ?? parent;
      return name;
    });
    const name = this.#findFreeName(parent, file);
    this.#slots.set(toSlot(parent, name), null);
    return [...folders, name].join('/');
  }

  #findFreeName(parent: number, segment: string): string {
    let name = toSafeName(segment);
    for (let suffix = this.size; this.#slots.has(toSlot(parent, name)); suffix++)
      name = toSafeName(segment, `~${suffix}`);
    return name;
  }
}

/** Puts the suffix before the extension, and shortens the rest as needed. */
function toSafeName(segment: string, suffix = ''): string {
  const extension = EXTENSION.exec(segment)?.[0] ?? '';
  const room = MAX_NAME_BYTES - Buffer.byteLength(suffix + extension);
  let stem = segment.slice(0, segment.length - extension.length);
  if (Buffer.byteLength(stem) > room) stem = stem.slice(0, ENCODER.encodeInto(stem, new Uint8Array(room)).read);
  const name = (stem + suffix + extension).replace(UNSAFE_CHARACTER, '_');
  return name === '' || DEVICE_NAME.test(name) ? `_${name}` : name;
}

function toSlot(parent: number, name: string): string {
  return `${parent}/${name.normalize().toLowerCase()}`;
}
