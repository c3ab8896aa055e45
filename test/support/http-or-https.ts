/** Requests to URLs of either kind, so that a client needn't know whether the gateway has a certificate. */
import * as http from 'node:http';
import * as https from 'node:https';

export function requestTo(
  url: string,
  options: http.RequestOptions,
  onResponse?: (response: http.IncomingMessage) => void,
): http.ClientRequest {
  return url.startsWith('https:') ? https.request(url, options, onResponse) : http.request(url, options, onResponse);
}
