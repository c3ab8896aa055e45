import type { Meter } from '../../../common/ports/meter.ts';
import type { LocalBackup } from '../../../storage/backup/local-backup.ts';

export function registerBackupMetrics(meter: Meter, getBackup: () => LocalBackup | null): void {
  const running = meter.gauge({ name: 'dht_backup_running', help: '1 while "dht backup" is running on this node.' });
  const retainedBytes = meter.gauge({
    name: 'dht_backup_retained_bytes',
    help: 'Size of the deleted files that are kept until the backup ends.',
  });
  const lastSuccess = meter.gauge({
    name: 'dht_backup_last_success_timestamp_seconds',
    help: 'Unix time at which the last good backup began; 0 if this node has taken part in none.',
  });
  meter.onScrape(() => {
    const backup = getBackup();
    if (backup === null) return;
    running.set(Number(backup.isRunning));
    retainedBytes.set(backup.retainedBytes);
    lastSuccess.set(backup.lastGoodMs / 1000);
  });
}
