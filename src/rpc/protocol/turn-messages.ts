/** Messages with which the coordinators of a contended key take turns. The key's owner keeps the queue. */
import { defineMessages } from './message-entry.ts';
import * as field from './message-fields.ts';

/** A release must not overtake the request that it ends, or be overtaken by the next one. */
const ORDERED_BY_NAME = { channel: 'data', orderingKey: ({ name }: { name: string }) => name } as const;

export const TURN_MESSAGES = defineMessages({
  /** Adds the node to the key's queue, or keeps its place there. The reply is delayed while other nodes are ahead. */
  turn: {
    type: 0xa2,
    ...ORDERED_BY_NAME,
    replies: ['turn-reply'],
    fields: { name: field.name, nodeId: field.nodeId },
  },
  'turn-reply': {
    type: 0xa3,
    fields: {
      /** If false, the node must repeat the request to keep its place. */
      isGranted: field.bool,
      /** The owner's promise for the key. Starting above it saves a coordinator with a slow clock one round. */
      promised: field.ballot,
    },
  },
  /** Removes the node from the key's queue. */
  'turn-release': {
    type: 0xa4,
    ...ORDERED_BY_NAME,
    replies: ['turn-release-reply'],
    fields: { name: field.name, nodeId: field.nodeId },
  },
  'turn-release-reply': { type: 0xa5, fields: {} },
});
