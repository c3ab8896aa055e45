/**
 * The declaration of a JSON operation. Routing, authorization, validation, the audit log, the OpenAPI documents and the
 * clients of the CLI and the console all derive from it.
 *
 * This file is part of the console's bundle, so it may import only types.
 */
import type * as z from 'zod';
import type { InferJson } from '../domain/http/schema-parts.ts';
import type { ErrorCode } from '../domain/errors/error-catalog.ts';
import type { Role } from '../domain/identity/permissions.ts';

/** Asks a slow operation to start its response early. Without it, the status always tells the outcome. */
export const KEEP_ALIVE_HEADER = 'x-dht-keep-alive';

export type Port = 'gateway' | 'admin' | 'console';
export type Method = 'GET' | 'HEAD' | 'POST' | 'PUT' | 'PATCH' | 'DELETE';

/**
 * What the caller must be allowed: a role, an S3 action on the resource that the request names, or nothing. A `public`
 * operation also ignores credentials and skips the cross-site check.
 */
export type RequiredPermission = Role | `s3:${string}` | 'none' | 'public';

/**
 * A request can be of several kinds, such as a URL that is presigned with temporary credentials. The operation must
 * accept all of them.
 */
export type CredentialKind =
  /** No credentials, although authentication is enabled. */
  | 'anonymous'
  | 'access-key'
  /** An access key that STS has issued, or a console session from single sign-on. */
  | 'temporary'
  | 'presigned-url'
  /** Valid only on the admin port, whatever an operation of another port declares. */
  | 'operator-token'
  /** Any request on the console port, including those that it relays to the other ports. */
  | 'console';

/** For changes that a browser session must not be able to make. */
export const PERMANENT_DIRECT: readonly CredentialKind[] = ['access-key', 'operator-token'];
export const DIRECT: readonly CredentialKind[] = [...PERMANENT_DIRECT, 'temporary'];
/** For changes that would outlive temporary credentials, such as a new user. */
export const PERMANENT: readonly CredentialKind[] = [...PERMANENT_DIRECT, 'console'];
export const AUTHENTICATED: readonly CredentialKind[] = [...PERMANENT, 'temporary'];
export const ANYONE: readonly CredentialKind[] = [...AUTHENTICATED, 'anonymous'];

/** The access rules of the gateway's administrative operations. */
export const ADMIN_READ = { port: 'gateway', permission: 'admin', credentials: AUTHENTICATED } as const;
export const ADMIN_WRITE = { port: 'gateway', permission: 'admin', credentials: PERMANENT } as const;

/** What the gate needs to know about a route. */
export interface AccessRule {
  readonly port: Port;
  readonly permission: RequiredPermission;
  readonly credentials: readonly CredentialKind[];
  /**
   * The S3 actions whose effect the operation has. It fails if a policy of the caller denies one of them within the
   * input `bucket`, within the input `prefix` or `name`, or else in any bucket. Empty if the operation does not
   * reveal or change buckets or objects, or if that depends on its input and the handler calls `checkEffects`.
   */
  readonly effects?: readonly `s3:${string}`[];
  /**
   * Also admits a user without the permission, but only to their own access keys. The operation must name their user
   * in `targetUser` or `user`, or a key in `targetAccessKeyId`.
   */
  readonly isSelfService?: true;
  /**
   * Of a self-service operation: also accepts the session of a federated user, although it is temporary. With the admin
   * role, it may delete the keys of other federated users.
   */
  readonly acceptsFederated?: true;
  /** Creates, extends or reveals credentials. A key that expires could outlive itself that way, and is denied. */
  readonly yieldsCredentials?: true;
  /**
   * What must be running. Operations that diagnose or recover a cluster need only the `node` or the `process`. They
   * accept the root key unless this node knows that it is revoked. Defaults to `quorum`.
   */
  readonly requires?: 'process' | 'node' | 'quorum';
}

/** The admin role bypasses the authorization of S3 actions, so a route that requires it must state its effects. */
export type StatedEffects =
  | { readonly permission: Exclude<RequiredPermission, 'admin'> }
  | Required<Pick<AccessRule, 'effects'>>;

export interface OperationDeclaration extends AccessRule {
  /** The `operation` field of the audit log, and the OpenAPI operation ID. */
  readonly name: string;
  /** Each `:parameter` of the path is an input, and a field of the audit log. `*parameter` may contain slashes. */
  readonly route: `${Method} /${string}`;
  readonly summary: string;
  /** Receives percent-decoded strings. A write rejects all other parameters, including an undeclared `dryRun`. */
  readonly query?: z.ZodObject;
  /** Describes the request headers that the handler reads, by name. */
  readonly headers?: Readonly<Record<string, string>>;
  /** If omitted, a write accepts only an empty body or `{}`. */
  readonly body?: z.ZodType;
  /** Defaults to 64 KiB. */
  readonly maxBodyBytes?: number;
  /** The media type of a request body that is not JSON. The handler reads it. */
  readonly bodyType?: string;
  readonly output?: z.ZodType;
  /** The media type of a response that the handler sends itself. */
  readonly outputType?: string;
  /** Of a successful response. Defaults to 200, or to 204 if there is no output. */
  readonly status?: number;
  /** May take minutes, and accepts `KEEP_ALIVE_HEADER`. */
  readonly isSlow?: true;
  /** Describes further statuses that are not problem details. */
  readonly otherStatuses?: Readonly<Record<number, string>>;
  /** When each error occurs. Errors that any operation can return need no entry. */
  readonly errors?: Readonly<Partial<Record<ErrorCode, string>>>;
}

/** All that a client needs at run time. In the console's bundle, an operation has only these properties. */
export interface OperationRoute {
  readonly port: Port;
  readonly method: Method;
  readonly path: string;
}

export type Operation = OperationDeclaration & OperationRoute;

type PathOf<Route> = Route extends `${Method} ${infer Path}` ? Path : never;

export function defineOperation<const D extends OperationDeclaration>(
  declaration: D & StatedEffects,
): D & OperationRoute & { readonly path: PathOf<D['route']> } {
  const [method, path] = declaration.route.split(' ') as [Method, PathOf<D['route']>];
  return { ...declaration, method, path };
}

type ParameterNames<Path> = Path extends `${string}/${':' | '*'}${infer Rest}`
  ? Rest extends `${infer Name}/${infer Tail}`
    ? Name | ParameterNames<`/${Tail}`>
    : Rest
  : never;
type PathInput<O extends Operation> = Readonly<Record<ParameterNames<O['route']>, string>>;
/** A client passes the parsed values, such as booleans and numbers, and may omit those with a default. */
type QueryInput<Query> = {
  readonly [Name in keyof z.input<Query>]:
    | z.output<Query>[Name & keyof z.output<Query>]
    | (undefined & z.input<Query>[Name]);
};
type BodyInput<Body> =
  undefined extends z.input<Body>
    ? { readonly body?: Frozen<z.input<Body>> }
    : { readonly body: Frozen<z.input<Body>> };
type Frozen<T> = T extends object ? { readonly [Key in keyof T]: Frozen<T[Key]> } : T;

/** What a client passes: the path and query parameters by name, and the `body`. */
export type Input<O extends Operation> = PathInput<O> &
  (O extends { readonly query: infer Query } ? QueryInput<Query> : unknown) &
  (O extends { readonly body: infer Body } ? BodyInput<Body> : unknown);

/** What a handler receives: the `Input` after validation, with defaults applied. */
export type ValidInput<O extends Operation> = PathInput<O> &
  (O extends { readonly query: infer Query } ? z.output<Query> : unknown) &
  (O extends { readonly body: infer Body } ? { readonly body: z.output<Body> } : unknown);

export type Output<O extends Operation> = O extends { readonly output: infer Schema } ? InferJson<Schema> : void;

export interface EncodedRequest {
  readonly method: Method;
  /** The path and query, percent-encoded. */
  readonly target: string;
  /** To be sent as JSON, unless it is undefined. */
  readonly body: unknown;
}

/** Query parameters that are undefined, null or false are omitted. */
export function encodeRequest<O extends Operation>({ method, path }: O, input: Input<O>): EncodedRequest {
  const { body, ...parameters } = input as Record<string, string | number | boolean | null | undefined>;
  const encode = (value: string | number | boolean): string => encodeURIComponent(String(value).toWellFormed());
  const encodedPath = path.replace(/([:*])(\w+)/g, (_match, sigil: string, name: string) => {
    const encoded = encode(parameters[name] ?? '');
    delete parameters[name];
    return sigil === '*' ? encoded.replaceAll('%2F', '/') : encoded;
  });
  const query = Object.entries(parameters).flatMap(([name, value]) =>
    value === undefined || value === null || value === false ? [] : `${name}=${encode(value)}`,
  );
  return { method, target: query.length === 0 ? encodedPath : `${encodedPath}?${query.join('&')}`, body };
}
