/** The requests with which a node controls a drive of its supervisor. Source: protocol#drive-service. */

export const DRIVE_ACTIONS = ['offline', 'online', 'replace'] as const;
export type DriveAction = (typeof DRIVE_ACTIONS)[number];

/** `stopped`: the node is not running, and the supervisor keeps trying to start it. */
export const SERVICE_STATES = ['running', 'stopped', 'stopping', 'offline'] as const;

export interface DriveRequest {
  /** `find` changes nothing. */
  readonly action: DriveAction | 'find';
  /** An absolute path or a member name. */
  readonly drive: string;
}

export interface SupervisedDrive {
  readonly path: string;
  /** Null if the drive has never had a node. */
  readonly member: string | null;
  readonly state: (typeof SERVICE_STATES)[number];
}

/**
 * Resolves to the drive after the action, or to null if the supervisor has no such drive.
 *
 * @throws DhtError if the supervisor rejects the action or does not reply.
 */
export type DriveControl = (request: DriveRequest) => Promise<SupervisedDrive | null>;
