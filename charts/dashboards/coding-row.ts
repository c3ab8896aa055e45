/** The erasure coding row of the `dht / Ring` dashboard. Its gauges are cluster-wide, and 0 without a code. */
import type { Row } from './dashboard.ts';
import { timeSeries } from './panels.ts';
import { increase, query, selector } from './queries.ts';

const clusterWide = (metric: string, legend: string): ReturnType<typeof query> =>
  query(`max by (job) (${selector(metric)})`, `{{job}}: ${legend}`);

export function buildCodingRow(): Row {
  return {
    title: 'Erasure coding',
    panels: [
      timeSeries({
        title: 'Code',
        unit: 'short',
        description: 'The code for new objects. All panels of this row show 0 if the cluster stores only copies.',
        queries: [
          clusterWide('dht_coding_data_shards', 'data shards'),
          clusterWide('dht_coding_parity_shards', 'parity shards'),
        ],
      }),
      timeSeries({
        title: 'Remaining tolerance',
        unit: 'short',
        description:
          'Further nodes that can be lost without losing data, and that can be down without failing requests. ' +
          'Do not stop a node while either is 0.',
        queries: [
          clusterWide('dht_coding_tolerated_losses', 'losses'),
          clusterWide('dht_coding_tolerated_outages', 'outages'),
          query(`max by (job, domain) (${selector('dht_cluster_tolerated_losses')})`, '{{job}}: {{domain}} losses'),
          query(`max by (job, domain) (${selector('dht_cluster_tolerated_outages')})`, '{{job}}: {{domain}} outages'),
        ],
      }),
      timeSeries({
        title: 'Missing shards',
        unit: 'short',
        description:
          'Objects with a missing or unreachable shard, and the shards that running nodes have yet to rebuild. ' +
          'The shards of a down node are rebuilt only once it is removed or replaced.',
        queries: [
          clusterWide('dht_coding_degraded_objects', 'objects'),
          clusterWide('dht_coding_rebuild_pending_shards', 'shards to rebuild'),
        ],
      }),
      timeSeries({
        title: 'Rebuilds and degraded reads',
        unit: 'short',
        description:
          'Rebuilt shards by result, reads that had to decode, and bodies that were encoded again. Failed rebuilds ' +
          'are retried. Outside a conversion, a sustained rate with all nodes up indicates a slow or failing disk.',
        queries: [
          query(`sum by (result) (${increase('dht_shard_rebuilds_total')})`, 'rebuild: {{result}}'),
          query(`sum(${increase('dht_degraded_reads_total')})`, 'degraded reads'),
          query(`sum by (reason) (${increase('dht_coding_rewrites_total')})`, '{{reason}}'),
        ],
      }),
      timeSeries({
        title: 'Direct reads',
        unit: 'bytes',
        description:
          'Shard data that nodes read from the files of their own host. A sustained fallback indicates a slow or ' +
          'failing drive, and costs more CPU time.',
        queries: [query(`sum by (result) (${increase('dht_shard_direct_read_bytes_total')})`, '{{result}}')],
      }),
      timeSeries({
        title: 'Pending shard work',
        unit: 'bytes',
        description:
          'rebuild: missing shards. recode: objects from before a conversion or from an outage, which are ' +
          'complete but stored with another code. sweep: replaced shards, which are kept for about eight minutes.',
        queries: [
          clusterWide('dht_coding_rebuild_pending_bytes', 'rebuild'),
          clusterWide('dht_coding_recode_pending_bytes', 'recode'),
          clusterWide('dht_coding_unswept_bytes', 'sweep'),
        ],
      }),
    ],
  };
}
