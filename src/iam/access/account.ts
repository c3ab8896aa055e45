/** A cluster is a single account, which owns every bucket. Clients expect an ID of 12 digits. */
export const ACCOUNT_ID = '000000000000';
