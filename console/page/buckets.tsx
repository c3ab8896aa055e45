/** Lists the buckets and prefixes that the user can access. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { BucketFeature } from '../../src/common/domain/http/bucket-types.ts';
import { ListBuckets } from '../../src/common/operations/buckets.ts';
import { api, apiFetch, toStepError } from './api.ts';
import { BucketSettings } from './bucket-settings.tsx';
import { formatLimits, formatUsage, useCurrentUsage, type Count } from './bucket-usage.ts';
import { CountAge, ReadStatus } from './controls.tsx';
import { useRead } from './data.ts';
import { toFolderHash } from './object-browser.tsx';
import { formatDate } from './formats.ts';
import { toBucketUrl, setVersioning, type BucketInfo } from './objects.ts';
import { ActionForm, Dialog, Field, Icon, getFormValue } from './widgets.tsx';

const BADGES: Readonly<Record<BucketFeature, readonly [label: string, description: string]>> = {
  public: ['Public', 'The bucket policy or ACL grants public access'],
  locked: ['Locked', 'Object Lock is enabled'],
  versioned: ['Versioned', 'Versioning is enabled'],
  encrypted: ['Encrypted', 'New objects are encrypted by default'],
  replicated: ['Replicated', 'The bucket has replication rules'],
};

export function Buckets({ mayCreate }: { readonly mayCreate: boolean }): JSX.Element {
  const { value, error, reload } = useRead(
    ['bucket-list'],
    async (signal) => (await api.until(signal).call(ListBuckets)).buckets,
  );
  const [isCreating, setCreating] = useState(false);
  const [settingsBucket, setSettingsBucket] = useState<BucketInfo | null>(null);
  const create = async (fields: FormData): Promise<void> => {
    const name = getFormValue(fields, 'name');
    await apiFetch(toBucketUrl(name), { method: 'PUT' });
    try {
      if (fields.has('versioning')) await setVersioning(name, true);
    } catch (error) {
      throw toStepError('The bucket was created', 'enabling versioning', error);
    } finally {
      reload();
    }
  };
  const openBucket = (fields: FormData): void => {
    setCreating(false);
    location.hash = toFolderHash(getFormValue(fields, 'name'), '');
  };
  const locations = useCurrentUsage(value).flatMap((bucket) => bucket.folders.map((folder) => ({ bucket, folder })));
  return (
    <section aria-labelledby="buckets">
      <div class="toolbar">
        <h1 id="buckets">Buckets</h1>
        {mayCreate && (
          <button type="button" class="primary" onClick={() => setCreating(true)}>
            Create bucket
          </button>
        )}
      </div>
      <ReadStatus value={value} error={error} />
      {value?.length === 0 && (
        <p class="empty">
          {mayCreate ? 'No buckets. Create a bucket to store objects.' : 'No buckets. Ask an administrator for access.'}
        </p>
      )}
      <ul class="cards">
        {locations.map(({ bucket, folder }) => (
          <li key={`${bucket.name}/${folder}`} class="card">
            <a href={toFolderHash(bucket.name, folder)}>
              <Icon name={folder === '' ? 'bucket' : 'folder'} />
              <strong>{`${bucket.name}/${folder}`.slice(0, -1)}</strong>
              {folder === '' && <Size {...bucket} />}
              {bucket.quota && <small>Quota: {formatLimits(bucket.quota)}</small>}
              <small>{bucket.isLost ? 'Its settings are lost' : `Created ${formatDate(bucket.created)}`}</small>
              <span class="badges">
                {bucket.features?.map((feature) => (
                  <span key={feature} class={feature === 'public' ? 'badge alarm' : 'badge'} title={BADGES[feature][1]}>
                    {BADGES[feature][0]}
                  </span>
                ))}
              </span>
            </a>
            {/* `may` is the API field that lists the actions that the user may perform on the bucket. */}
            {bucket.may.length > 0 && (
              <button
                type="button"
                class="plain"
                aria-label={`Settings for ${bucket.name}`}
                onClick={() => setSettingsBucket(bucket)}
              >
                <Icon name="gear" />
              </button>
            )}
          </li>
        ))}
      </ul>
      {isCreating && (
        <Dialog title="Create bucket" onClose={() => setCreating(false)}>
          <ActionForm action={create} onDone={openBucket} label="Create" busyText="Creating the bucket on all nodes…">
            <Field
              label="Bucket name"
              name="name"
              required
              pattern="[a-z0-9][a-z0-9.\-]{1,61}[a-z0-9]"
              hint="3 to 63 lowercase letters, digits, periods and hyphens. Must start and end with a letter or digit."
            />
            <label class="check">
              <input type="checkbox" name="versioning" defaultChecked /> Enable versioning
            </label>
          </ActionForm>
        </Dialog>
      )}
      {settingsBucket !== null && (
        <BucketSettings
          bucket={settingsBucket.name}
          allowedActions={settingsBucket.may}
          showsQuota={settingsBucket.quota !== undefined}
          onClose={() => {
            setSettingsBucket(null);
            reload();
          }}
        />
      )}
    </section>
  );
}

function Size({ used, isCounting }: Count): JSX.Element | null {
  if (used === null) return isCounting ? <small>Counting…</small> : null;
  return (
    <span class="size" title="Includes noncurrent versions and incomplete multipart uploads">
      {formatUsage(used)} <CountAge counted={used.counted} />
    </span>
  );
}
