/** Webhook URLs with an "@", which the server and the Helm chart must classify alike. */

export const ORDINARY_URLS = [
  'https://example.com/webhook/id@tenant/incoming',
  'https://example.com:8443/users/ops@example.com',
  'http://hook/users/@me',
  'http://hook:8080/events?to=ops@example.com',
  'http://localhost:8080/a@b',
  'http://127.0.0.1:8080/a@b',
  'http://[::1]:8080/a@b',
];

/** Each password contains "hunter2". */
export const URLS_WITH_UNENCODED_PASSWORD = [
  'http://admin:2024/hunter2@127.0.0.1/h',
  'http://admin:2024/a/hunter2=@hook',
  'http://admin:2024?hunter2@hook',
  'http://first.last:/hunter2@hook',
  'http://admin:p@ss/hunter2@hook/',
  'https://u:hunter2/x@h/',
  'https://first.last:hunter2/x@h/',
  'https://first.last:2024#hunter2@h/',
];
