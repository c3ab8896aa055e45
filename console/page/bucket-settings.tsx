/** Bucket settings dialog. Each control is enabled only if the user has the matching permission. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { ApiError, apiFetch, formatError } from './api.ts';
import { getSetting, setSetting } from './bucket-rules.ts';
import { toFolderHash } from './object-browser.tsx';
import { showToast } from './toast.tsx';
import {
  toBucketUrl,
  getVersioning,
  listEntries,
  buildPublicPolicy,
  setVersioning,
  type AllowedActions,
} from './objects.ts';
import { QuotaForm } from './quota-form.tsx';
import { CorsForm, LifecycleForm, NotificationsForm } from './rules-forms.tsx';
import { ActionForm, Dialog, ErrorMessage, useRequest } from './widgets.tsx';

export function BucketSettings({
  bucket,
  allowedActions,
  onClose,
  onChange,
}: {
  readonly bucket: string;
  readonly allowedActions: AllowedActions;
  readonly onClose: () => void;
  readonly onChange: () => void;
}): JSX.Element {
  const versioning = useRequest(() => getVersioning(bucket), [bucket]);
  // A bucket without a policy yields "", because null means that the request is still loading.
  const policy = useRequest(async () => (await getSetting(bucket, 'policy')) ?? '', [bucket]);
  const isPublic = policy.value?.includes('"PublicRead"') ?? false;
  // The public-access checkbox replaces the whole policy, so it is disabled if the console did not write that policy.
  const hasCustomPolicy = Boolean(policy.value) && policy.value !== buildPublicPolicy(bucket);
  const [failure, setFailure] = useState('');
  const [hasOnlyDeletedObjects, setHasOnlyDeletedObjects] = useState(false);
  const applyChange = (action: Promise<void>, reload: () => void): void => {
    setFailure('');
    action.catch((error: unknown) => setFailure(formatError(error))).finally(reload);
  };
  const deleteBucket = async (): Promise<void> => {
    setHasOnlyDeletedObjects(false);
    try {
      await apiFetch(toBucketUrl(bucket), { method: 'DELETE' });
    } catch (error) {
      if (!(error instanceof ApiError) || error.status !== 409 || !(await hasNoCurrentObjects(bucket))) throw error;
      setHasOnlyDeletedObjects(true);
      throw new Error('The bucket still contains versions of deleted objects. Delete them permanently first.');
    }
    showToast(`Bucket “${bucket}” deleted.`);
    onClose();
    onChange();
  };
  return (
    <Dialog title={bucket} onClose={onClose}>
      <ErrorMessage text={versioning.error || failure} />
      <label class="check">
        <input
          type="checkbox"
          checked={versioning.value === 'Enabled'}
          disabled={versioning.value === null || !allowedActions.includes('s3:PutBucketVersioning')}
          onChange={(event) => applyChange(setVersioning(bucket, event.currentTarget.checked), versioning.reload)}
        />
        Enable versioning
      </label>
      <label class="check">
        <input
          type="checkbox"
          checked={isPublic}
          disabled={policy.value === null || hasCustomPolicy || !allowedActions.includes('s3:PutBucketPolicy')}
          onChange={(event) =>
            applyChange(
              setSetting(
                bucket,
                'policy',
                event.currentTarget.checked ? buildPublicPolicy(bucket) : null,
                policy.value || null,
              ),
              policy.reload,
            )
          }
        />
        Allow public read access
      </label>
      {hasCustomPolicy && (
        <details>
          <summary>Custom bucket policy</summary>
          <pre tabIndex={0}>{policy.value}</pre>
        </details>
      )}
      {allowedActions.includes('s3:PutLifecycleConfiguration') && <LifecycleForm bucket={bucket} />}
      {allowedActions.includes('s3:PutBucketCORS') && <CorsForm bucket={bucket} />}
      {allowedActions.includes('s3:PutBucketNotification') && <NotificationsForm bucket={bucket} />}
      {allowedActions.includes('s3:PutBucketQuota') && <QuotaForm bucket={bucket} />}
      {allowedActions.includes('s3:DeleteBucket') && (
        <details>
          <summary>Delete this bucket</summary>
          <ActionForm action={deleteBucket} label="Delete bucket" isDanger>
            <p>The bucket must be empty, including noncurrent versions and delete markers.</p>
            {hasOnlyDeletedObjects && <a href={toFolderHash(bucket, '', 'deleted')}>Show deleted objects</a>}
          </ActionForm>
        </details>
      )}
    </Dialog>
  );
}

async function hasNoCurrentObjects(bucket: string): Promise<boolean> {
  const { value } = await listEntries(bucket, '', new AbortController().signal, true).next();
  return value === undefined || value.length === 0;
}
