import type { OutgoingHttpHeader, OutgoingHttpHeaders } from 'node:http';
import { spellHeader } from '../../../common/domain/http/header-spelling.ts';
import { nodeHttp } from './node-http.ts';

type Headers = OutgoingHttpHeaders | OutgoingHttpHeader[];

/** Respells every header at the last moment, whichever layer has set it. */
export class SpelledResponse extends nodeHttp.ServerResponse {
  override setHeader(name: string, value: number | string | readonly string[]): this {
    return super.setHeader(spellHeader(name), value);
  }

  override writeHead(status: number, reasonOrHeaders?: string | Headers, headers?: Headers): this {
    return typeof reasonOrHeaders === 'string'
      ? super.writeHead(status, reasonOrHeaders, headers && spellHeaders(headers))
      : super.writeHead(status, reasonOrHeaders && spellHeaders(reasonOrHeaders));
  }
}

/** A list has alternating names and values. */
function spellHeaders(headers: Headers): Headers {
  return Array.isArray(headers)
    ? headers.map((item, i) => (i % 2 === 0 ? spellHeader(item as string) : item))
    : Object.fromEntries(Object.entries(headers).map(([name, value]) => [spellHeader(name), value]));
}
