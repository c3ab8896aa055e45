/** Starts a request with node:http or node:https, depending on the URL scheme. */
import * as http from 'node:http';
import * as https from 'node:https';

export function startRequest(
  url: string,
  options: http.RequestOptions,
  onResponse?: (response: http.IncomingMessage) => void,
): http.ClientRequest {
  return url.startsWith('https:') ? https.request(url, options, onResponse) : http.request(url, options, onResponse);
}
