/** Where a member stores its data. Every node keeps this for all members, so that it outlives them. */
export interface MemberDrive {
  /** The host name that the member advertises. */
  readonly host: string;
  /** The absolute path that the operator gave, such as `/mnt/disk2`. */
  readonly path: string;
  /** Size of the file system, or 0 if it is unknown. */
  readonly totalBytes: number;
}
