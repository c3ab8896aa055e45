/** What is set for one bucket, for whoever may change it. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { ApiError, ask, wordsOf } from './api.ts';
import { getSetting, setSetting } from './bucket-rules.ts';
import { filesHash } from './files.tsx';
import { tell } from './notes.tsx';
import { bucketPath, getVersioning, listEntries, publicPolicy, setVersioning, type Rights } from './objects.ts';
import { QuotaForm } from './quota-form.tsx';
import { CorsForm, LifecycleForm } from './rules-forms.tsx';
import { ActionForm, Dialog, Trouble, useAnswer } from './widgets.tsx';

export function BucketSettings({
  bucket,
  may,
  onClose,
  onChange,
}: {
  readonly bucket: string;
  readonly may: Rights;
  readonly onClose: () => void;
  readonly onChange: () => void;
}): JSX.Element {
  const versioning = useAnswer(() => getVersioning(bucket), [bucket]);
  // "" if there is none, because null means that it has not loaded.
  const policy = useAnswer(async () => (await getSetting(bucket, 'policy')) ?? '', [bucket]);
  const isPublic = policy.value?.includes('"PublicRead"') ?? false;
  // The checkbox replaces the whole policy, so it must not touch one that the console did not write.
  const hasOwnPolicy = Boolean(policy.value) && policy.value !== publicPolicy(bucket);
  const [failure, setFailure] = useState('');
  const [hasOnlyDeleted, setOnlyDeleted] = useState(false);
  const change = (action: Promise<void>, reload: () => void): void => {
    setFailure('');
    action.catch((error: unknown) => setFailure(wordsOf(error))).finally(reload);
  };
  const remove = async (): Promise<void> => {
    setOnlyDeleted(false);
    try {
      await ask(bucketPath(bucket), { method: 'DELETE' });
    } catch (error) {
      if (!(error instanceof ApiError) || error.status !== 409 || !(await isEmpty(bucket))) throw error;
      setOnlyDeleted(true);
      throw new Error('The bucket still has deleted files. Delete them for good first.');
    }
    tell(`Bucket “${bucket}” deleted.`);
    onClose();
    onChange();
  };
  return (
    <Dialog title={bucket} onClose={onClose}>
      <Trouble text={versioning.error || failure} />
      <label class="check">
        <input
          type="checkbox"
          checked={versioning.value === 'Enabled'}
          disabled={versioning.value === null || !may.includes('s3:PutBucketVersioning')}
          onChange={(event) => change(setVersioning(bucket, event.currentTarget.checked), versioning.reload)}
        />
        Keep old versions, so that deletes can be undone
      </label>
      <label class="check">
        <input
          type="checkbox"
          checked={isPublic}
          disabled={policy.value === null || hasOwnPolicy || !may.includes('s3:PutBucketPolicy')}
          onChange={(event) =>
            change(
              setSetting(
                bucket,
                'policy',
                event.currentTarget.checked ? publicPolicy(bucket) : null,
                policy.value || null,
              ),
              policy.reload,
            )
          }
        />
        Everybody may read the files, without a key
      </label>
      {hasOwnPolicy && (
        <details>
          <summary>This bucket has a policy of its own</summary>
          <pre tabIndex={0}>{policy.value}</pre>
        </details>
      )}
      {may.includes('s3:PutLifecycleConfiguration') && <LifecycleForm bucket={bucket} />}
      {may.includes('s3:PutBucketCORS') && <CorsForm bucket={bucket} />}
      {may.includes('s3:PutBucketQuota') && <QuotaForm bucket={bucket} />}
      {may.includes('s3:DeleteBucket') && (
        <details>
          <summary>Delete this bucket</summary>
          <ActionForm action={remove} label="Delete the bucket" isDanger>
            <p>It has to be empty, old versions included.</p>
            {hasOnlyDeleted && <a href={filesHash(bucket, '', 'deleted')}>Show deleted files</a>}
          </ActionForm>
        </details>
      )}
    </Dialog>
  );
}

/** Whether it has no file that isn't deleted. */
async function isEmpty(bucket: string): Promise<boolean> {
  const { value } = await listEntries(bucket, '', new AbortController().signal, true).next();
  return value === undefined || value.length === 0;
}
