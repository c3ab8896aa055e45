/** Routes for identity policies and groups. All require the admin role. */
import type { Router } from 'express';
import type { z } from 'zod';
import type {
  GroupDetailsJson,
  GroupJson,
  GroupListJson,
  PolicyJson,
  PolicyListJson,
} from '../../common/domain/api-types.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { GroupRecord } from '../../model/identity/groups.ts';
import type { Identities } from '../../model/identity/identities.ts';
import {
  BUILT_IN_POLICIES,
  getPolicyVersion,
  isBuiltInPolicy,
  type PolicyRecord,
} from '../../model/identity/policies.ts';
import { requireRole } from '../http/express-app.ts';
import { jsonMiddleware, rejectUnknownParameters, validateQuery, type JsonRequest } from '../http/json-requests.ts';
import { getAudit } from '../http/request-context.ts';
import { anyObject, dryRunQuery, pageQuery, patchGroupBody, putGroupBody, putPolicyBody } from '../request-schemas.ts';
import { auditChange, type UserRoutesDeps } from './user-routes.ts';

export function addPolicyRoutes(router: Router, deps: UserRoutesDeps): void {
  const adminOnly = requireRole('admin', deps);
  const json = jsonMiddleware(deps.requestIds, deps.identities);
  router.get('/v1/policies', adminOnly, json({ schema: anyObject }, listPolicies));
  router.get('/v1/policies/:name', adminOnly, json({ schema: anyObject }, getPolicy));
  router.put('/v1/policies/:name', adminOnly, json({ schema: putPolicyBody }, putPolicy));
  router.delete('/v1/policies/:name', adminOnly, json({ schema: anyObject }, deletePolicy));
  router.get('/v1/groups', adminOnly, json({ schema: anyObject }, listGroups));
  router.get('/v1/groups/:name', adminOnly, json({ schema: anyObject }, getGroup));
  router.put('/v1/groups/:name', adminOnly, json({ schema: putGroupBody }, putGroup));
  router.patch('/v1/groups/:name', adminOnly, json({ schema: patchGroupBody }, patchGroup));
  router.delete('/v1/groups/:name', adminOnly, json({ schema: anyObject }, deleteGroup));
}

async function listPolicies({ policies }: Identities, { req }: JsonRequest<unknown>): Promise<PolicyListJson> {
  const { cursor = '', limit } = validateQuery(pageQuery, req);
  const { items, next } = await policies.list({ after: cursor || null, limit });
  const all = [...items, ...BUILT_IN_POLICIES.filter(({ name }) => name > cursor && (next === null || name < next))];
  const page = all.sort((a, b) => (a.name < b.name ? -1 : 1)).slice(0, limit);
  const summaries = page.map(toPolicyJson).map(({ document: _document, ...summary }) => summary);
  return { policies: summaries, cursor: page.length < all.length ? (page.at(-1)?.name ?? null) : next };
}

async function getPolicy({ policies }: Identities, { name }: JsonRequest<unknown>): Promise<PolicyJson> {
  const policy = await policies.read(name);
  if (policy === null) throw new DhtError('DHT_ERR_NOT_FOUND', `Policy ${name} does not exist.`);
  return { ...toPolicyJson(policy), version: getPolicyVersion(policy) };
}

async function putPolicy(
  { policies }: Identities,
  { name, body: { document, mode, version } }: JsonRequest<z.infer<typeof putPolicyBody>>,
): Promise<PolicyJson> {
  const policy = { name, document };
  return toPolicyJson(
    await (version === undefined ? policies.save(policy, mode) : policies.saveIfUnchanged(policy, version)),
  );
}

async function deletePolicy({ policies }: Identities, request: JsonRequest<unknown>): Promise<void> {
  await policies.delete(request.name, parseDryRun(request));
}

async function listGroups({ groups }: Identities, { req }: JsonRequest<unknown>): Promise<GroupListJson> {
  const { cursor, limit } = validateQuery(pageQuery, req);
  const { items, next } = await groups.list({ after: cursor, limit });
  return { groups: items.map(toGroupJson), cursor: next };
}

async function getGroup({ groups }: Identities, { name }: JsonRequest<unknown>): Promise<GroupDetailsJson> {
  const group = await groups.read(name);
  if (group === null) throw new DhtError('DHT_ERR_NOT_FOUND', `Group ${name} does not exist.`);
  return { ...toGroupJson(group), members: await groups.listMembers(name) };
}

async function putGroup(
  { groups }: Identities,
  { req, name, body: { mode, ...fields } }: JsonRequest<z.infer<typeof putGroupBody>>,
): Promise<GroupJson> {
  auditChange(req, fields);
  return toGroupJson(await groups.save({ name, ...fields }, mode));
}

async function patchGroup(
  { groups }: Identities,
  { req, name, body }: JsonRequest<z.infer<typeof patchGroupBody>>,
): Promise<GroupJson> {
  auditChange(req, body);
  return toGroupJson(await groups.update(name, body));
}

async function deleteGroup({ groups }: Identities, request: JsonRequest<unknown>): Promise<void> {
  await groups.delete(request.name, parseDryRun(request));
}

function parseDryRun({ req }: JsonRequest<unknown>): { readonly dryRun: boolean } {
  rejectUnknownParameters(req, ['dryRun']);
  const dryRun = validateQuery(dryRunQuery, req).dryRun === 'true';
  if (dryRun) getAudit(req)?.set({ change: 'dry run' });
  return { dryRun };
}

function toPolicyJson({ name, document, managedBy }: PolicyRecord): PolicyJson {
  return { name, isBuiltIn: isBuiltInPolicy(name), managedBy: managedBy ?? null, document };
}

function toGroupJson({ name, policies, isDisabled, managedBy }: GroupRecord): GroupJson {
  return { name, policies, isDisabled, managedBy: managedBy ?? null };
}
