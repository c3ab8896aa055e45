/** Read access to the drives of this node's supervisor. Nodes that merely share a machine have none. */
export interface SiblingDrives {
  /** How many file operations may be pending, for all drives together. Each occupies a thread. */
  readonly threadsMax: number;
  /** Returns the data directory of the member with this name, if it has the same supervisor and is serving. */
  findDirectory(memberName: string): string | undefined;
  open(path: string): Promise<SiblingFile>;
}

export interface SiblingFile {
  /** Fills the buffers from `position` on, in one system call. Resolves to the number of bytes, which may be lower. */
  read(position: number, buffers: readonly Buffer[]): Promise<number>;
  close(): Promise<void>;
}
