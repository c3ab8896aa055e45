/** Created by the operator to confirm that an empty directory is the intended drive. */
export const CONFIRMATION_FILE = 'new-drive';
