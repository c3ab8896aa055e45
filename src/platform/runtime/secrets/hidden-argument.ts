/**
 * Masks a flag's value in the process title, which all local users can read with `ps`. The value is still visible
 * briefly while the program loads.
 */
export function hideArgument(flag: string): void {
  const maskedArgs = process.argv.map((argument, i) =>
    process.argv[i - 1] === flag ? '***' : argument.replace(new RegExp(`^${flag}=.*`, 's'), `${flag}=***`),
  );
  // Change the title only if necessary, because tools such as pgrep find the process by its title.
  if (maskedArgs.some((argument, i) => argument !== process.argv[i])) process.title = maskedArgs.join(' ');
}
