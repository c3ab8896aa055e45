/**
 * Deletes single entries of the trees that `ReadOnlyFiles` reads, with the same roots and paths. Nothing below a root
 * is reached through a symbolic link: such a path rejects. A path that does not exist counts as deleted.
 *
 * A deletion is durable once its directory is synced, or once the deletion of that directory is durable.
 */
export interface FileRemover {
  /** Deletes anything but a directory. Of a symbolic link, deletes only the link. */
  removeFile(root: string, path: string): Promise<void>;
  /** Returns false if the path stays, because it is not an empty directory. */
  removeEmptyDirectory(root: string, path: string): Promise<boolean>;
  syncDirectory(root: string, path: string): Promise<void>;
}
