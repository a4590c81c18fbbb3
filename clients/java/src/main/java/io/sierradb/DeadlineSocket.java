package io.sierradb;

import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.net.SocketException;
import java.net.SocketImpl;
import java.net.StandardSocketOptions;
import java.nio.ByteBuffer;
import java.nio.channels.SelectionKey;
import java.nio.channels.Selector;
import java.nio.channels.SocketChannel;
import java.nio.channels.UnsupportedAddressTypeException;
import java.util.Arrays;

/**
 * A socket whose reads and writes end at a deadline, after a silence, and on an interrupt. A plain
 * one has only a timeout for each read. This one wraps a non-blocking channel, and closes it when a
 * wait runs out of time. It overrides only the methods that a connection and TLS use. Times are
 * monotonic milliseconds.
 *
 * <p>A write is complete once the kernel has taken it, but the queues of the kernel and of proxies
 * hold megabytes. So a request may be silent for as much longer as a slow link needs to carry them.
 */
final class DeadlineSocket extends Socket {
  // A channel copies all that it is offered into a buffer, which it keeps for the thread.
  private static final int WRITE_BYTES_MAX = 128 << 10;
  private static final long UPLOAD_BYTES_PER_MS = 250;
  private static final long QUEUED_BYTES_MAX = 4 << 20;

  private final ByteBuffer probe = ByteBuffer.allocate(1);
  private SocketChannel channel;
  private Selector selector;
  private InetSocketAddress address;
  private long until;
  private long silenceMs;
  // Counts the bytes that were written since the last one arrived.
  private long unansweredBytes;
  // Right after a write, a read waits first, because it would find nothing yet.
  private boolean hasJustWritten;

  DeadlineSocket() throws SocketException {
    super((SocketImpl) null);
  }

  /** Sets the deadline, and how long any single wait may take. */
  void limit(long until, long silenceMs) {
    this.until = until;
    this.silenceMs = silenceMs;
  }

  void open(InetSocketAddress target) throws IOException {
    address = target;
    selector = Selector.open();
    channel = SocketChannel.open();
    channel.setOption(StandardSocketOptions.TCP_NODELAY, true).configureBlocking(false);
    try {
      channel.connect(address);
    } catch (UnsupportedAddressTypeException e) {
      throw new IOException("this JVM can't reach " + address, e);
    }
    while (!channel.finishConnect()) {
      await(SelectionKey.OP_CONNECT);
    }
  }

  /**
   * Tells whether nothing has arrived. Between requests, anything that arrives means that the
   * server has closed the connection.
   */
  boolean isQuiet() {
    try {
      return channel.read(probe.clear()) == 0;
    } catch (IOException e) {
      return false;
    }
  }

  @Override
  public InputStream getInputStream() {
    return new InputStream() {
      @Override
      public int read() throws IOException {
        var one = new byte[1];
        return read(one) < 0 ? -1 : one[0] & 0xff;
      }

      @Override
      public int read(byte[] bytes, int offset, int length) throws IOException {
        var buffer = ByteBuffer.wrap(bytes, offset, length);
        int count = hasJustWritten ? 0 : channel.read(buffer);
        hasJustWritten = false;
        for (; count == 0 && length > 0; count = channel.read(buffer)) {
          await(SelectionKey.OP_READ);
        }
        unansweredBytes = 0;
        return count;
      }
    };
  }

  @Override
  public OutputStream getOutputStream() {
    return new OutputStream() {
      @Override
      public void write(int one) throws IOException {
        write(new byte[] {(byte) one});
      }

      @Override
      public void write(byte[] bytes, int offset, int length) throws IOException {
        for (int done = 0; done < length; ) {
          int count =
              channel.write(
                  ByteBuffer.wrap(bytes, offset + done, Math.min(length - done, WRITE_BYTES_MAX)));
          if (count == 0) {
            await(SelectionKey.OP_WRITE);
          }
          done += count;
          unansweredBytes += count;
        }
        hasJustWritten = true;
      }
    };
  }

  private void await(int operation) throws IOException {
    channel.register(selector, operation);
    long uploadMs = Math.min(unansweredBytes, QUEUED_BYTES_MAX) / UPLOAD_BYTES_PER_MS;
    long end = Math.min(until, Time.now() + silenceMs + uploadMs);
    for (long left = end - Time.now(); left > 0 && !Time.isInterrupted(); left = end - Time.now()) {
      if (selector.select(key -> {}, left) > 0) {
        return;
      }
    }
    close();
    throw new SocketException("no reply in time");
  }

  @Override
  public void close() {
    for (var part : Arrays.asList(selector, channel)) {
      try {
        if (part != null) {
          part.close();
        }
      } catch (IOException e) {
        Session.LOG.debug("can't close the connection to {}", address, e);
      }
    }
  }

  @Override
  public boolean isClosed() {
    return !channel.isOpen();
  }

  @Override
  public boolean isConnected() {
    return true;
  }

  @Override
  public boolean isBound() {
    return true;
  }

  @Override
  public InetAddress getInetAddress() {
    return address == null ? null : address.getAddress();
  }

  @Override
  public int getPort() {
    return address.getPort();
  }

  @Override
  public int getSoTimeout() {
    return 0;
  }

  @Override
  public void setSoTimeout(int ignored) {}

  @Override
  public int getSoLinger() {
    return -1;
  }
}
