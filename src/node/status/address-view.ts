/** Returns a member's host and port, parsed from its name, and its first token as the Chord `key`. */
import { must } from '../../common/domain/assert.ts';
import type { LayoutMember } from '../../common/domain/layout.ts';
import { parseAddress } from '../../common/domain/node-address.ts';
import type { AddressView } from './node-service.ts';

export function toAddressView(member: LayoutMember): AddressView {
  const { host, port } = must(parseAddress(member.name), `address in member name ${member.name}`);
  return { host, port, key: must(member.tokens[0], 'first token') };
}
