/** Returns a member's host, port and `key`. As in Chord, `key` is a ring position: here, the member's first token. */
import { assertDefined } from '../../common/domain/errors/assert.ts';
import type { LayoutMember } from '../../common/domain/cluster/layout.ts';
import { parseAddress } from '../../common/domain/cluster/node-address.ts';
import type { AddressView } from './node-service.ts';

export function toAddressView(member: LayoutMember): AddressView {
  const { host, port } = assertDefined(parseAddress(member.name), `address in member name ${member.name}`);
  return { host, port, key: assertDefined(member.tokens[0], 'first token') };
}
