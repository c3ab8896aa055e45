/** Converts a volume whose bucket has rules. unit/migration/conversion/bucket-rules.test.ts covers their selection. */
import * as path from 'node:path';
import { expect, test } from '@jest/globals';
import { ConvertingServer } from '../../support/converting-server.ts';
import { MinioVolumeBuilder } from '../../support/minio-volume-builder.ts';
import { directory, Program, useTestDirectory } from '../../support/program.ts';
import { reservePortRange } from '../../support/real-cluster.ts';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';

useTestDirectory();

const ENABLED = '<Status>Enabled</Status>';
const RULES = {
  LifecycleConfigXML:
    `<LifecycleConfiguration><Rule><ID>cold</ID>${ENABLED}<Transition><Days>1</Days></Transition></Rule>` +
    '</LifecycleConfiguration>',
  NotificationConfigXML:
    '<NotificationConfiguration><QueueConfiguration><Queue>arn:minio:sqs::_:webhook</Queue>' +
    '<Event>s3:ObjectCreated:*</Event></QueueConfiguration></NotificationConfiguration>',
  ReplicationConfigXML:
    `<ReplicationConfiguration><Rule>${ENABLED}<ExistingObjectReplication>${ENABLED}</ExistingObjectReplication>` +
    '<Destination><Bucket>remote</Bucket></Destination></Rule></ReplicationConfiguration>',
};
const WEBHOOK = { MINIO_NOTIFY_WEBHOOK_ENABLE: 'on', MINIO_NOTIFY_WEBHOOK_ENDPOINT: 'http://127.0.0.1:9/' };

test('a lost rule needs acceptance and stays in the status, and replication is held until it is resumed', async () => {
  const [port, remote] = [await reservePortRange(3), await S3Gateway.start()];
  try {
    await remote.send('PUT', '/copy');
    const credentials = { accessKey: ROOT_KEY.id, secretKey: ROOT_KEY.secret };
    const targets = [{ arn: 'remote', endpoint: remote.host, targetbucket: 'copy', credentials }];
    const builder = new MinioVolumeBuilder([path.join(directory, 'd0')]);
    builder.putBucket('photos', { ...RULES, BucketTargetsConfigJSON: JSON.stringify({ Targets: targets }) });
    for (const key of ['a', 'b']) builder.putObject('photos', key, 'data');
    builder.putUser('anna', 'anna-secret', ['consoleAdmin']);
    builder.files.writeToDisk();

    const blocked = new ConvertingServer(port, builder.drives, WEBHOOK);
    expect(await blocked.program.exit).toBe(1);
    expect(blocked.listUncarried()).toEqual([expect.stringMatching(/^setting photos lifecycle rule cold/)]);
    expect((await remote.send('GET', '/copy')).text).not.toContain('<Key>');

    const server = new ConvertingServer(port, builder.drives, { ...WEBHOOK, DHT_MINIO_ACCEPT: blocked.getDigest() });
    await server.waitUntilReady();
    expect(await server.read('/photos?notification=')).toContain('arn:minio:sqs::_:webhook');
    await server.send('PUT /photos/new');
    const connection = { DHT_URL: `http://127.0.0.1:${port}`, DHT_TOKEN: 'anna:anna-secret' };
    expect(JSON.stringify(await server.readStatus())).toMatch(/is held \(photos\).*dht replication resume/);
    expect((await remote.send('GET', '/copy')).text).not.toContain('<Key>');
    await remote.send('PUT', '/copy/a', { body: 'newer' });
    expect(await new Program(['replication', 'resume', 'photos'], connection).exit).toBe(0);
    for (const key of ['new', 'b'])
      await server.waitFor(async () => (await remote.send('HEAD', `/copy/${key}`)).status === 200);
    expect((await remote.send('GET', '/copy/a')).text).toBe('newer');
    expect(JSON.stringify(await server.readStatus())).toContain("MinIO's lifecycle rules");
    expect(await new Program(['minio-rules', 'dismiss'], connection).exit).toBe(0);
    expect(JSON.stringify(await server.readStatus())).not.toContain("MinIO's lifecycle rules");
    expect(blocked.program.stderr + server.program.stderr).not.toContain(ROOT_KEY.secret);
    await server.stop('SIGTERM');
  } finally {
    await remote.stop();
  }
}, 180_000);
