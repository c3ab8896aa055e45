/** Finds out whether the parts of a deleted multipart object can be deleted early. Source: protocol#objects. */
export interface DeletedUpload {
  /** The key's full name, "bucket/key". */
  readonly name: string;
  readonly id: string;
  /** Whether it may have parts outside the key's partition. */
  readonly isSpread: boolean;
  /** Whether its key has a later null version, which may have replaced it. */
  readonly isOverwritten: boolean;
}

/** Resolves to true only if neither a download on any member nor a snapshot restore needs the parts. Never rejects. */
export type DownloadProbe = (upload: DeletedUpload) => Promise<boolean>;

/** Returns whether this node may be reading the parts of an upload. */
export type DownloadCheck = (name: string, uploadId: string) => Promise<boolean>;
