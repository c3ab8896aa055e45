/** Where a member stores its data. Every node keeps this for all members, so that it outlives them. */
export interface MemberDrive {
  /** The host name that the member advertises. */
  readonly host: string;
  /** The absolute path that the operator gave, such as `/mnt/disk2`. */
  readonly path: string;
  /** Size of the file system, or 0 if it is unknown. */
  readonly totalBytes: number;
  /** How many drives of the member's supervisor are on this file system. Usually 1. */
  readonly directoryCount: number;
}

/** With this limit, the drives of the largest cluster fit in one frame. */
export const MAX_DRIVE_PATH_BYTES = 512;

/** Returns the path, or its end if it exceeds `MAX_DRIVE_PATH_BYTES`. */
export function truncateDrivePath(path: string): string {
  // A UTF-16 code unit takes at most three bytes.
  const end = path.slice(1 - Math.floor(MAX_DRIVE_PATH_BYTES / 3));
  return Buffer.from(Buffer.byteLength(path) > MAX_DRIVE_PATH_BYTES ? `…${end}` : path).toString();
}
