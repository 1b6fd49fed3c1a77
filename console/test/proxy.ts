/** A reverse proxy that forwards only the requests under a prefix, and removes the prefix. */

import { once } from 'node:events';
import { type AddressInfo, type Socket, connect, createServer } from 'node:net';

export async function startProxy(
  prefix: string,
  upstream: string,
): Promise<Disposable & { url: string }> {
  const { hostname, port } = new URL(`http://${upstream}`);
  const sockets: Socket[] = [];
  // The server handles one request per connection, so only the first line needs to change.
  const proxy = createServer((client) => {
    sockets.push(client.on('error', () => client.destroy()));
    client.once('data', (bytes) => {
      const request = bytes.toString('latin1');
      if (!request.startsWith(`GET ${prefix}`)) {
        client.end('HTTP/1.1 404 Not Found\r\nConnection: close\r\n\r\n');
        return;
      }
      const server = connect(Number(port), hostname);
      server.write(request.replace(prefix, '/'), 'latin1');
      // A pipeline would destroy the client once the server closes, even with unsent data.
      client.pipe(server).pipe(client);
      server.on('error', () => client.destroy());
      client.on('close', () => server.destroy());
    });
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  return {
    url: `http://127.0.0.1:${(proxy.address() as AddressInfo).port}${prefix}`,
    [Symbol.dispose]: () => {
      proxy.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}
