/** What the operating system says, in words that a person knows. */

/** By the system's own name of the error. */
const WORDS: Readonly<Record<string, string>> = {
  EACCES: 'you are not allowed to use it',
  EDQUOT: 'your share of the disk is used up',
  EISDIR: 'it is a directory',
  ELOOP: 'it leads through too many links',
  EMFILE: 'too many files are open',
  ENAMETOOLONG: 'the name is too long',
  ENOENT: 'there is no such file or directory',
  ENOSPC: 'the disk is full',
  ENOTDIR: 'a part of the path is a file, not a directory',
  EPERM: 'you are not allowed to do that',
  EROFS: 'it can only be read, not written',
};

/** `ENOENT: no such file or directory, stat 'a'` becomes `a: there is no such file or directory`. */
export function inWords(message: string): string {
  const [, code = '', path] = /^(E[A-Z0-9]+): [^,]*, \w+(?: '(.*?)')?(?: -> '.*')?$/s.exec(message) ?? [];
  const words = WORDS[code];
  if (words !== undefined) return path === undefined ? words : `${path}: ${words}`;
  return message
    .replace(/\(.*(?:wrong version number|packet length too long).*\)/s, "(it doesn't speak https: try http://)")
    .replace(/connect ECONNREFUSED/, 'nothing listens there: connect ECONNREFUSED');
}
