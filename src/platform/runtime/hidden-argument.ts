/**
 * Takes the value of a flag out of what `ps` shows of this process to every user of the machine. It was seen there
 * while the program loaded.
 */
export function hideArgument(flag: string): void {
  const shown = process.argv.map((argument, i) =>
    process.argv[i - 1] === flag ? '***' : argument.replace(new RegExp(`^${flag}=.*`, 's'), `${flag}=***`),
  );
  // Without need the title stays: tools find a process by it.
  if (shown.some((argument, i) => argument !== process.argv[i])) process.title = shown.join(' ');
}
