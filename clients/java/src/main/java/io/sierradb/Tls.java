package io.sierradb;

import java.io.IOException;
import java.io.InputStream;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.TrustManagerFactory;

/**
 * Sets up TLS on a connection, and checks the host's name. It trusts the certificates in the PEM
 * file {@code caFile}, or else the application's context, or else the JVM's default.
 */
record Tls(SSLContext context, String caFile) {
  Socket handshake(Socket plain, String host, int port)
      throws IOException, GeneralSecurityException {
    SSLContext chosen =
        caFile != null ? readCaFile() : context != null ? context : SSLContext.getDefault();
    var socket = (SSLSocket) chosen.getSocketFactory().createSocket(plain, host, port, false);
    SSLParameters parameters = socket.getSSLParameters();
    parameters.setEndpointIdentificationAlgorithm("HTTPS");
    socket.setSSLParameters(parameters);
    socket.startHandshake();
    return socket;
  }

  /** Reads the CA file, again for each connection, so that a renewed one takes effect. */
  private SSLContext readCaFile() throws GeneralSecurityException {
    var trusted = KeyStore.getInstance(KeyStore.getDefaultType());
    try (InputStream file = Files.newInputStream(Path.of(caFile))) {
      trusted.load(null, null);
      for (var certificate : CertificateFactory.getInstance("X.509").generateCertificates(file)) {
        trusted.setCertificateEntry("ca" + trusted.size(), certificate);
      }
    } catch (IOException e) {
      throw new CertificateException(e);
    }
    if (trusted.size() == 0) {
      throw new CertificateException(caFile + " has no certificate");
    }
    var factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
    factory.init(trusted);
    var made = SSLContext.getInstance("TLS");
    made.init(null, factory.getTrustManagers(), null);
    return made;
  }
}
