/** Reaches pods through the API server, for machines that have no route to pod or Service addresses. */
import { once } from 'node:events';
import { createServer, type AddressInfo, type Socket } from 'node:net';
import { PassThrough } from 'node:stream';
import { PortForward, type KubeConfig } from '@kubernetes/client-node';

/** The WebSocket methods used here. The type declarations of the `ws` package are not installed. */
interface Tunnel {
  on(event: 'close', listener: () => void): void;
  terminate(): void;
}

/**
 * Listens on loopback until the process exits and opens a new port-forward for each connection. Unlike `kubectl
 * port-forward`, the listener survives the restart or replacement of a pod.
 *
 * @param choosePod - Returns the pod for the next connection, or null to reset the connection.
 * @returns The listener's HTTP origin.
 */
export async function forwardPort(
  config: KubeConfig,
  namespace: string,
  port: number,
  choosePod: () => string | null,
): Promise<string> {
  const forward = new PortForward(config);
  const connect = async (socket: Socket, pod: string): Promise<void> => {
    const errors = new PassThrough().on('data', () => socket.end());
    const tunnel = (await forward.portForward(namespace, pod, [port], socket, errors, socket)) as Tunnel;
    tunnel.on('close', () => socket.end());
    if (socket.destroyed) tunnel.terminate();
    socket.on('close', () => {
      tunnel.terminate();
    });
  };
  const server = createServer((socket) => {
    socket.on('error', () => undefined);
    const pod = choosePod();
    if (pod === null) socket.resetAndDestroy();
    else connect(socket, pod).catch(() => socket.destroy());
  });
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}
