/** Bucket settings dialog. Each control is enabled only if the user has the matching permission. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { ApiError, apiFetch, getElementText, parseXml } from './api.ts';
import { PolicyForms } from './bucket-policy.tsx';
import { useSetting } from './bucket-rules.ts';
import { reloadReads, useChange } from './data.ts';
import { toFolderHash } from './object-browser.tsx';
import { showToast } from './toast.tsx';
import { toBucketUrl, listEntries, setVersioning, type AllowedActions } from './objects.ts';
import { EncryptionForm, ObjectLockForm } from './protection-forms.tsx';
import { QuotaForm, QuotaView } from './quota-form.tsx';
import { ReplicationForm } from './replication-form.tsx';
import { CorsForm, LifecycleForm, NotificationsForm } from './rules-forms.tsx';
import { SandboxForm } from './sandbox-form.tsx';
import { ActionForm, Dialog, ErrorMessage } from './widgets.tsx';

interface BucketSettingsProps {
  readonly bucket: string;
  readonly allowedActions: AllowedActions;
  /** Whether the bucket has a quota that the user may read. */
  readonly showsQuota: boolean;
  readonly onClose: () => void;
}

/** The key discards the drafts of one bucket before another is shown. */
export function BucketSettings(props: BucketSettingsProps): JSX.Element {
  return <SettingsDialog key={props.bucket} {...props} />;
}

function SettingsDialog({ bucket, allowedActions, showsQuota, onClose }: BucketSettingsProps): JSX.Element {
  const versioning = useSetting(bucket, 'versioning');
  const isVersioned = getElementText(parseXml(versioning.stored ?? ''), 'Status') === 'Enabled';
  const switchVersioning = useChange(
    (isEnabled: boolean) => setVersioning(bucket, isEnabled).finally(versioning.read.reload),
    true,
  );
  const [hasOnlyDeletedObjects, setHasOnlyDeletedObjects] = useState(false);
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
    reloadReads(['bucket-list']);
  };
  return (
    <Dialog title={bucket} onClose={onClose} isSidePanel>
      <ErrorMessage text={versioning.read.error || switchVersioning.error} />
      <label class="check">
        <input
          type="checkbox"
          checked={isVersioned}
          disabled={versioning.stored === undefined || !allowedActions.includes('s3:PutBucketVersioning')}
          onChange={(event) => switchVersioning.run(event.currentTarget.checked)}
        />
        Enable versioning
      </label>
      {switchVersioning.isRunning && <p role="status">Applying on all nodes…</p>}
      {allowedActions.includes('s3:PutBucketPolicy') && <PolicyForms bucket={bucket} />}
      {allowedActions.includes('s3:PutBucketObjectLockConfiguration') && (
        <ObjectLockForm bucket={bucket} isVersioned={isVersioned} />
      )}
      {allowedActions.includes('s3:PutEncryptionConfiguration') && <EncryptionForm bucket={bucket} />}
      {allowedActions.includes('s3:PutReplicationConfiguration') && <ReplicationForm bucket={bucket} />}
      {allowedActions.includes('s3:PutLifecycleConfiguration') && <LifecycleForm bucket={bucket} />}
      {allowedActions.includes('s3:PutBucketCORS') && <CorsForm bucket={bucket} />}
      {allowedActions.includes('s3:PutBucketNotification') && <NotificationsForm bucket={bucket} />}
      {allowedActions.includes('s3:PutBucketQuota') ? (
        <QuotaForm bucket={bucket} />
      ) : (
        showsQuota && <QuotaView bucket={bucket} />
      )}
      {/* Both need the admin role. */}
      {allowedActions.includes('s3:PutBucketQuota') && <SandboxForm bucket={bucket} />}
      {allowedActions.includes('s3:DeleteBucket') && (
        <details>
          <summary>Delete this bucket</summary>
          <ActionForm action={deleteBucket} onDone={onClose} label="Delete bucket" isDanger>
            <p>The bucket must be empty, including noncurrent versions and delete markers.</p>
            {hasOnlyDeletedObjects && <a href={toFolderHash(bucket, '', 'deleted')}>Show deleted objects</a>}
          </ActionForm>
        </details>
      )}
    </Dialog>
  );
}

async function hasNoCurrentObjects(bucket: string): Promise<boolean> {
  const { value } = await listEntries(bucket, '', undefined, true).next();
  return value === undefined || value.length === 0;
}
