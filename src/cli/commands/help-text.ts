/** `dht help`. docs/reference/cli.md says the same at more length; a test holds the commands and
 * exit codes together. */
export const HELP = `Usage: dht COMMAND [ARGUMENT...]

Nodes
  dht node [SETTING...]          start one node; dht node --help lists the settings
  dht dev [--nodes 5]            start a whole ring on this machine
      --port 7400 --http-port 8080 --admin-port 9464 --console-port 9080   the first port of each kind
      --data-dir ./data          where data, secret and logs go
      -- SETTING...              more settings for every node

Objects
  dht put FILE... [--name NAME]  store files, each under its base name or one under NAME
      -r DIR                     store all files below DIR as DIR/...
      - --name NAME              store what comes on the standard input
  dht get NAME [-o FILE]         save an object under its name below the current directory, or as FILE ("-": print it)
      -r PREFIX                  save all objects whose names begin with PREFIX
  dht ls [PREFIX]                list objects whose names begin with PREFIX
      --delimiter /              show names with a slash behind PREFIX as one line for each directory
  dht rm NAME...                 remove objects
      -r PREFIX/                 remove all objects whose names begin with PREFIX/
      -r --all [PREFIX]          the same without a slash at the end, or for every object

Buckets, users and keys
  dht bucket list                buckets that you have a share in
  dht bucket add|remove NAME     make a bucket, or delete an empty one
  dht bucket quota NAME          how much the bucket may hold, and holds
      --size 10GiB --objects 1000000   set it; what you leave out has no limit
      --clear                    let it hold any amount
  dht user list                  users and what they may do
  dht user add NAME              make a user with a first access key
      --create-buckets           who may make buckets; whoever makes one owns it
      --role see|run|own         who may also see the ring, run it, or do everything
  dht user grant NAME BUCKET[/PREFIX] RIGHTS   list,read,write,delete,administer,backup; "*": all buckets
  dht user revoke NAME BUCKET[/PREFIX]         take them back
  dht user remove NAME           delete the user with all keys
  dht key list [USER]            access keys and their last use
  dht key add USER               make another access key
      --expires TIME             such as 2027-01-31T00:00:00Z
      --key-file FILE            take over one that exists: ACCESS_KEY:SECRET_KEY
  dht key remove ACCESS_KEY      it ends everywhere within seconds

Ring
  dht status                     the ring as one node sees it
  dht explain NAME               where an object is, and why there
  dht join HOST:PORT...          let the node join a ring
  dht leave [MEMBER]             let the node, or another member, hand everything over and end
      --dry-run                  only say what would move, for how long, and what is at risk
  dht recover                    what giving up the nodes that are down for good would cost
      --accept-data-loss         and do it

Watching
  dht canary                     store, read back and verify objects all the time; publish what is lost or wrong
      --url URL...               gateways, in turn; repeat the flag
      --api auto|s3|v1           auto: S3, or /v1 if the bucket cannot be set up
      --bucket dht-canary        versioned bucket; created if it is missing
      --listen localhost --port 9465   where /metrics and /livez are served
      --objects 64 --rate 5 --size-max 262144   how many, turns a second, bytes of the largest
      --prefix canary/ --seed TEXT   names, and what their bytes follow from
      --timeout 10               seconds until an outcome counts as unknown
      --clean                    delete the canary's objects, and exit

  dht completion bash|zsh|fish   a script that completes commands and flags
  dht help, dht version

Everywhere
  --json                         print JSON
  --url URL                      the gateway (DHT_URL, http://localhost:8080)
  --admin-url URL                the admin port (DHT_ADMIN_URL, http://localhost:9464)
  --token-file FILE              has a token, or an access key as KEY:SECRET (DHT_TOKEN_FILE; itself in DHT_TOKEN)
  --cluster-secret-file FILE     gives the admin token off loopback (DHT_CLUSTER_SECRET_FILE)

Exit codes
  0  done                        4  there is no such object
  1  error                       5  no node answered, or too few; nothing was changed
  2  wrong command or setting    6  a write may or may not have been applied
  3  a condition does not hold   70 the program met an error of its own
`;

/** The part of the help that is about one command; null: there is no such command. */
export function helpOf(command: string): string | null {
  const lines = HELP.split('\n');
  const isOf = (line: string): boolean => {
    const words = line.split(/[\s,]+/);
    return words.some((word, index) => word === 'dht' && words[index + 1] === command);
  };
  const found: string[] = [];
  let isWithin = false;
  for (const line of lines) {
    // What follows it is set in deeper.
    isWithin = isOf(line) || (isWithin && line.startsWith('      '));
    if (isWithin) found.push(line);
  }
  if (found.length === 0) return null;
  return `Usage:\n${found.join('\n')}\n\n` + 'dht help shows the flags that every command takes, and the exit codes.\n';
}
