/** The request listener of the admin port: health checks, metrics, and node and cluster management. */
import type { HttpListener } from '../../common/ports/http-exchange.ts';
import { assertDefined } from '../../common/domain/errors/assert.ts';
import type { SignInLinkJson } from '../../common/domain/http/identity-types.ts';
import { CreateSignInLink, GetBucketActivity } from '../../common/operations/cluster.ts';
import { GetAdminOpenApi, GetMetrics } from '../../common/operations/process.ts';
import type { FsckResultStore } from '../../maintenance/fsck/result-store.ts';
import type { SecretProtection } from '../../iam/identity/secret-protection.ts';
import { isUnauthenticated } from '../../iam/access/principal.ts';
import type { ObjectModel } from '../../model/object-model.ts';
import type { SignInLinks } from '../console/sign-in-links.ts';
import type { Authenticator } from '../http/auth/authenticator.ts';
import { hasRequestBody } from '../http/bodies/body-collector.ts';
import { addOperations, implement, requireAccess } from '../http/routing/dispatcher.ts';
import { createListener, createRouter } from '../http/routing/router.ts';
import { implementOpenApi } from '../http/routing/openapi.ts';
import { getContext, type RequestContext } from '../http/request/request-context.ts';
import { implementBackups } from './backup-handlers.ts';
import { listBucketActivity } from './bucket-activity.ts';
import { implementClusterSecret } from './cluster-secret-handlers.ts';
import { coalesce } from './coalesce.ts';
import { implementDriveService } from './drive-handlers.ts';
import { createHealthChecks, implementHealthChecks, type HealthDeps } from './health.ts';
import { implementLostItems } from './lost-items.ts';
import { implementMembershipChanges, type DeploymentPlatform } from './membership-changes.ts';
import { implementMetrics, type MetricsSource } from './metrics-handler.ts';
import {
  implementActivity,
  implementChecks,
  implementStatus,
  maySeeBucketNames,
  type StatusServices,
} from './status-handlers.ts';

export interface AdminDeps
  extends HealthDeps, Pick<StatusServices, 'readMinioFiles' | 'minioDrives' | 'listDeclarationWarnings' | 'drives'> {
  readonly metrics: MetricsSource;
  readonly store: ObjectModel;
  readonly fsckResults: FsckResultStore;
  readonly access: Authenticator;
  readonly platform: DeploymentPlatform;
  readonly signInLinks: SignInLinks;
  readonly secretProtection: SecretProtection;
  /** Names the drives of this host that do not serve. Absent without a drive supervisor. */
  readonly listDriveWarnings?: () => readonly string[];
}

export function createAdminApp(deps: AdminDeps, { version }: { readonly version: string }): HttpListener {
  const { access, metrics, clock } = deps;
  // The dispatcher does not call these handlers before the node has started.
  const services = { ...deps, node: () => assertDefined(deps.node(), 'node') };
  const text = async (namesBuckets?: boolean): Promise<string> => {
    await deps.node()?.refreshReports('scrape');
    return await metrics.text(namesBuckets);
  };
  const renderNamed = coalesce(clock, () => text(true));
  const implementations = [
    ...implementHealthChecks(createHealthChecks(deps)),
    implementMetrics(clock, { contentType: metrics.contentType, text }, GetMetrics, (context) =>
      mayScrapeBucketNames(context) ? renderNamed() : null,
    ),
    implementOpenApi(GetAdminOpenApi, version),
    ...implementStatus(services),
    ...implementChecks(services),
    ...implementLostItems(services),
    ...implementActivity(services),
    implement(
      GetBucketActivity,
      coalesce(clock, () => listBucketActivity(services.node(), deps.store)),
    ),
    ...implementMembershipChanges(services),
    ...implementDriveService(services),
    ...implementBackups(services),
    ...implementClusterSecret(deps),
    implement(CreateSignInLink, (_input, context) => createSignInLink(deps, context)),
  ];
  const router = createRouter();
  router.use((req, _res, next) => {
    if (hasRequestBody(req)) getContext(req).accessChecks.closeOnRevocation();
    next();
  });
  addOperations(router, implementations, { access });
  // Only a caller who may list the routes learns that one does not exist.
  router.use((req, _res, next) => requireAccess(access, getContext(req), GetAdminOpenApi).then(() => next()));
  return createListener(router);
}

function mayScrapeBucketNames(context: RequestContext): boolean {
  const { hasMetricsToken, principal } = context.identity;
  return hasMetricsToken === true || (!isUnauthenticated(principal) && maySeeBucketNames(context));
}

/** The gate admits a caller without an access key only if authentication is disabled, where no sign-in is needed. */
function createSignInLink({ signInLinks }: AdminDeps, { identity: { key } }: RequestContext): SignInLinkJson {
  return { path: key === undefined ? '/' : signInLinks.create(key) };
}
