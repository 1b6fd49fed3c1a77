package com.kimberlite;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;

/** Forwards connections to a local port, and goes away instead of forwarding a certain text. */
final class TestProxy implements AutoCloseable {
    private final InetAddress loopback = InetAddress.getByAddress(new byte[] {127, 0, 0, 1});
    private final ServerSocket listener = new ServerSocket(0, 50, loopback);
    private final List<Socket> sockets = new CopyOnWriteArrayList<>();
    private final String fatalText;

    private interface Transfer {
        void run() throws IOException;
    }

    TestProxy(int target, String fatalText) throws IOException {
        this.fatalText = fatalText;
        start(
                () -> {
                    while (true) {
                        Socket client = listener.accept();
                        Socket server = new Socket(loopback, target);
                        sockets.addAll(List.of(client, server));
                        start(() -> forwardRequests(client, server));
                        start(() -> server.getInputStream().transferTo(client.getOutputStream()));
                    }
                });
    }

    int port() {
        return listener.getLocalPort();
    }

    private void forwardRequests(Socket client, Socket server) throws IOException {
        StringBuilder received = new StringBuilder();
        byte[] buffer = new byte[4096];
        int count;
        while ((count = client.getInputStream().read(buffer)) > 0) {
            if (received.append(new String(buffer, 0, count, ISO_8859_1)).indexOf(fatalText) >= 0) {
                close();
                return;
            }
            server.getOutputStream().write(buffer, 0, count);
        }
    }

    private void start(Transfer transfer) {
        Thread thread =
                new Thread(
                        () -> {
                            try {
                                transfer.run();
                            } catch (IOException e) {
                                // Closing the sockets is how the threads are ended.
                                if (!listener.isClosed()) {
                                    throw new UncheckedIOException(e);
                                }
                            }
                        });
        thread.setDaemon(true);
        thread.start();
    }

    @Override
    public void close() throws IOException {
        listener.close();
        for (Socket socket : sockets) {
            socket.close();
        }
    }
}
