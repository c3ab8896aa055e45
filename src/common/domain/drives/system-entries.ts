/** Recognizes the files and folders that a NAS, an operating system or a sync tool adds to a volume. */

/** Systems set their entries apart with a first character that no bucket, node or file of ours has. */
const SYSTEM_PREFIX = /^[.@#$~]/;
const STORE_DIRECTORY = /^\.(?:dht|minio\.sys)/;

const ANY_DIRECTORY_NAMES = [
  /^(?:@eaDir|@tmp|#recycle|#snapshot|@Recycle|@Recently-Snapshot|\.@__\w+|\.streams|\.Recycle\.Bin|\.recycle)$/,
  /^(?:\.zfs|\.snapshots?|~snapshot|lost\+found|\.Trash(?:es|-\d+)?|\.(?:nfs|fuse_hidden|smbdelete)[\dA-Fa-f.]+)$/,
  /^(?:\._.*|\.DS_Store|\.Apple(?:Double|DB|Desktop)|\.Spotlight-V100|\.fseventsd|\.TemporaryItems|Icon\r)$/,
  /^(?:Thumbs\.db|[Dd]esktop\.ini|\$RECYCLE\.BIN|System Volume Information|\.st(?:folder|versions|ignore))$/,
];
const ROOT_NAMES = [
  /^(?:ix-applications|ix-apps|iocage|a?quota\.(?:user|group)|LOST\.DIR)$/,
  /^(?:Network Trash Folder|Temporary Items|TheVolumeSettingsFolder|Backups\.backupdb)$/,
  /^(?:RECYCLE[DR]|Recovery|Config\.Msi|(?:found|FOUND)\.\d{3}|(?:pagefile|swapfile|hiberfil)\.sys)$/,
];
/** Excludes what any directory may have, such as `lost+found` and the files of a file manager. */
const MANAGED_VOLUME_MARKERS = [
  /^(?:[@#$~]|\.@|\.Trash|\.Spotlight-|\.fseventsd$|System Volume Information$)/,
  // Synology, Unraid, Proxmox, Linux and Windows
  /^(?:homes|surveillance|web_packages|NetBackup|appdata|isos|dump|template|timeshift|swap|msdownld\.tmp)$/,
  ...ROOT_NAMES,
];

/** Whether this entry of a volume's root shows that a NAS or an operating system keeps its own folders there. */
export function marksManagedVolume(name: string): boolean {
  return MANAGED_VOLUME_MARKERS.some((pattern) => pattern.test(name));
}

/** For the root of a volume, and for our own directories. */
export function isSystemEntry(name: string): boolean {
  if (SYSTEM_PREFIX.test(name)) return !STORE_DIRECTORY.test(name);
  return isWellKnownSystemEntry(name) || ROOT_NAMES.some((pattern) => pattern.test(name));
}

/** For MinIO's directories, where a prefix proves nothing because an object key can have any name. */
export function isWellKnownSystemEntry(name: string): boolean {
  return ANY_DIRECTORY_NAMES.some((pattern) => pattern.test(name));
}
