/** The drivers against real brokers. */
import { rmSync } from 'node:fs';
import { afterAll, afterEach, beforeAll, describe, expect, test } from '@jest/globals';
import { brokerDefinitionSchema } from '../../../src/common/domain/targets/broker.ts';
import type { BrokerMessage, BrokerPublisher } from '../../../src/common/ports/broker-publisher.ts';
import { createBrokerPublisher } from '../../../src/platform/runtime/brokers/create-publisher.ts';
import { trustAuthorities } from '../../../src/platform/runtime/http/trust-store.ts';
import { retry, SETUP_TIMEOUT_MS } from '../platforms/tools.ts';
import * as real from './real-brokers.ts';

const directory = await real.createCertificates();
const publishers: BrokerPublisher[] = [];
const kafka = new real.RealKafka(directory);
const rabbitMq = new real.RealRabbitMq(directory);
const nats = new real.RealNats(directory);

afterAll(() => trustAuthorities([]));

function open(broker: real.RealBroker, changes: object = {}): BrokerPublisher {
  const definition = brokerDefinitionSchema.parse({ name: 'test', ...broker.define(), ...changes });
  const publisher = createBrokerPublisher(definition);
  publishers.push(publisher);
  return publisher;
}

function createMessage(body: string = crypto.randomUUID(), key = 'bucket/key'): BrokerMessage {
  return { key, body: Buffer.from(body), id: crypto.randomUUID() };
}

async function readBodies(broker: real.RealBroker): Promise<readonly string[]> {
  return (await broker.read()).map(({ body }) => body);
}

async function expectDelivery(broker: real.RealBroker, publisher: BrokerPublisher): Promise<void> {
  const body = crypto.randomUUID().repeat(20);
  await publisher.publish(createMessage(body));
  expect(await readBodies(broker)).toContain(body);
}

async function expectFailure(publisher: BrokerPublisher, reason: RegExp): Promise<void> {
  const message = expect.stringMatching(reason);
  await expect(publisher.publish(createMessage())).rejects.toMatchObject({ message, isRejection: false });
}

function defineCommonTests(broker: real.RealBroker): void {
  beforeAll(() => broker.create(), SETUP_TIMEOUT_MS);
  afterAll(() => broker.kill());

  test('stores concurrent messages, with TLS, a client certificate and a password', async () => {
    const publisher = open(broker);
    const bodies = Array.from({ length: 50 }, (_, i) => `message ${i}`);
    await Promise.all(bodies.map((body) => publisher.publish(createMessage(body, body))));
    expect((await readBodies(broker)).toSorted()).toEqual(bodies.toSorted());
  });

  test('reports a wrong password', () => expectFailure(open(broker, broker.define('wrong')), /auth|ACCESS.REFUSED/i));

  test('fails without a client certificate', () => expectFailure(open(broker, { tls: { ca: broker.tls.ca } }), /./));

  test('trusts an unknown authority only with skipVerify, or through the trust store', async () => {
    const tls = { ...broker.tls, ca: null };
    trustAuthorities([]);
    await expectFailure(open(broker, { tls }), /certificate/);
    await expectDelivery(broker, open(broker, { tls: { ...tls, skipVerify: true } }));
    trustAuthorities([broker.tls.ca]);
    await expectDelivery(broker, open(broker, { tls }));
  });

  test('refuses a certificate for another host', async () => {
    const changes = JSON.parse(JSON.stringify(broker.define()).replace('127.0.0.1', 'localhost')) as object;
    await expectFailure(open(broker, changes), /localhost.*cert/i);
  });

  test('gives up on a frozen broker, and reconnects once it resumes', async () => {
    const publisher = open(broker);
    await publisher.publish(createMessage());
    broker.signal('SIGSTOP');
    await expectFailure(publisher, /No confirmation/).finally(() => broker.signal('SIGCONT'));
    await retry(() => expectDelivery(broker, publisher));
  });
}

afterEach(() => Promise.all(publishers.splice(0).map((publisher) => publisher.close())));
afterAll(() => rmSync(directory, { recursive: true }));

describe('Kafka', () => {
  defineCommonTests(kafka);

  test.each(['PLAIN', 'SCRAM-SHA-256'])('authenticates with %s', (mechanism) =>
    expectDelivery(kafka, open(kafka, { sasl: { mechanism, username: real.USER, password: real.PASSWORD } })),
  );

  test.each(['gzip', 'snappy', 'lz4', 'zstd'])('compresses with %s', (compression) =>
    expectDelivery(kafka, open(kafka, { compression })),
  );

  test('skips a bootstrap broker that is down, over plain TCP', () => {
    const brokers = ['127.0.0.1:1', `localhost:${kafka.plainPort}`];
    return expectDelivery(kafka, open(kafka, { brokers, tls: null, sasl: null }));
  });

  test("selects the partition of Java's client", async () => {
    // The murmur2 hash of "foobar" is negative, which is where clients differ.
    await open(kafka).publish(createMessage('hashed', 'foobar'));
    const partition = (-790_332_482 & 0x7fff_ffff) % real.KAFKA_PARTITIONS;
    expect(await kafka.read()).toContainEqual({ key: 'foobar', body: 'hashed', partition });
  });

  test('lets the broker create the topic', () =>
    expect(open(kafka, { topic: 'new' }).publish(createMessage())).resolves.toBeUndefined());

  test('refuses an internal topic', () => expectFailure(open(kafka, { topic: '__consumer_offsets' }), /no writable/));

  test('reports a message that is too large as a rejection', () =>
    expect(open(kafka).publish(createMessage('x'.repeat(2e6)))).rejects.toMatchObject({ isRejection: true }));
});

describe('RabbitMQ', () => {
  defineCommonTests(rabbitMq);

  test('sends persistent messages to a queue by its name, over plain TCP', async () => {
    const changes = { url: rabbitMq.plainUrl, tls: null, exchange: '', routingKey: real.DESTINATION };
    await open(rabbitMq, changes).publish(createMessage('direct'));
    expect(await rabbitMq.read()).toContainEqual({ body: 'direct', isPersistent: true });
  });

  test('authenticates with the client certificate alone', () =>
    expectDelivery(rabbitMq, open(rabbitMq, { url: `amqps://127.0.0.1:${rabbitMq.port}?auth_mechanism=external` })));

  test('declares a missing exchange, and fails while no queue is bound to it', async () => {
    const publisher = open(rabbitMq, { exchange: 'new', routingKey: 'key' });
    await expectFailure(publisher, /No queue is bound/);
    await rabbitMq.withChannel((channel) => channel.bindQueue(real.DESTINATION, 'new', 'key'));
    await retry(() => expectDelivery(rabbitMq, publisher));
  });

  test('fails if a full queue rejects the message', async () => {
    const limits = { maxLength: 0, arguments: { 'x-overflow': 'reject-publish' } };
    await rabbitMq.withChannel((channel) => channel.assertQueue('full', limits));
    await expectFailure(open(rabbitMq, { exchange: '', routingKey: 'full' }), /did not accept/);
  });

  test('fails if the exchange is deleted', async () => {
    const publisher = open(rabbitMq, { exchange: 'deleted', mandatory: false });
    await publisher.publish(createMessage());
    await rabbitMq.withChannel((channel) => channel.deleteExchange('deleted'));
    await expectFailure(publisher, /NOT.FOUND/);
  });

  test('reports a virtual host that does not exist', () =>
    expectFailure(open(rabbitMq, { url: `${rabbitMq.plainUrl}/other`, tls: null }), /virtual host/));

  test('rejects only the message that is too large', async () => {
    await rabbitMq.kill();
    await rabbitMq.start('max_message_size = 1000');
    const publisher = open(rabbitMq);
    const bodies = ['before', 'x'.repeat(1001), 'y'.repeat(1000), 'z'.repeat(2000), 'after'];
    const results = await Promise.allSettled(bodies.map((body) => publisher.publish(createMessage(body, body))));
    const [confirmed, rejected] = [{ status: 'fulfilled' }, { reason: { isRejection: true } }];
    expect(results).toMatchObject([confirmed, rejected, confirmed, rejected, confirmed]);
    expect(await readBodies(rabbitMq)).toEqual(expect.arrayContaining(bodies.filter((_, i) => i % 2 === 0)));
  });

  test('reports a resource alarm', async () => {
    await rabbitMq.kill();
    await rabbitMq.start('vm_memory_high_watermark.absolute = 1');
    await expectFailure(open(rabbitMq), /blocks publishers: low on memory/);
  });
});

describe('NATS', () => {
  const noPassword = { username: null, password: null };
  defineCommonTests(nats);

  test('JetStream stores a repeated message once', async () => {
    const message = createMessage('repeated');
    for (const publisher of [open(nats), open(nats)]) await publisher.publish(message);
    expect((await readBodies(nats)).filter((body) => body === 'repeated')).toHaveLength(1);
  });

  test('JetStream fails without a stream', () => expectFailure(open(nats, { subject: 'other' }), /No stream/));

  test("JetStream does not take a subscriber's reply for an acknowledgment", () =>
    nats.withConnection(async (connection) => {
      connection.subscribe('other', { callback: (_error, message) => void message.respond('{}') });
      await connection.flush();
      await expectFailure(open(nats, { subject: 'other' }), /not an acknowledgment/);
    }));

  test.each([2e5, 2e6])('reports a message of %d bytes as a rejection', (size) =>
    expect(open(nats).publish(createMessage('x'.repeat(size)))).rejects.toMatchObject({ isRejection: true }),
  );

  test('core NATS reaches a subscriber', () =>
    nats.withConnection(async (connection) => {
      const subscription = connection.subscribe('core')[Symbol.asyncIterator]();
      await connection.flush();
      await open(nats, { subject: 'core', jetStream: false }).publish(createMessage('hello'));
      expect(await subscription.next()).toMatchObject({ value: { data: new TextEncoder().encode('hello') } });
    }));

  test.each([true, false])('reports a permission violation (JetStream: %s)', (jetStream) =>
    expectFailure(open(nats, { subject: 'forbidden', jetStream }), /Permissions Violation/),
  );

  test('authenticates with an NKey', () =>
    expectDelivery(nats, open(nats, { ...noPassword, nkeySeed: nats.nkeySeed })));

  test('authenticates with a token', async () => {
    await nats.kill();
    await nats.start('token: example-token');
    await expect(
      open(nats, { ...noPassword, token: 'example-token' }).publish(createMessage()),
    ).resolves.toBeUndefined();
  });
});
