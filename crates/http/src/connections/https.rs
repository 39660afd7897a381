//! Encrypts the connections of clients, with certificates from files that may change while the server runs.

mod client_certificate;
#[cfg(test)]
mod fuzz;

use std::path::PathBuf;
use std::sync::Arc;
use std::{fmt, io};

use axum::http::Extensions;
use catga_host::{BoxFuture, Connection, Host, pem};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{RootCertStore, ServerConfig};
use tokio_rustls::TlsAcceptor;

pub(crate) use self::client_certificate::ClientCertificate;
use crate::base::watched_files::WatchedFiles;
use crate::connections::Encryption;

/// The certificate with which a [`Server`](crate::Server) serves HTTPS, by TLS 1.2 and 1.3.
///
/// New connections use changed files within a second, so a certificate is renewed without a restart.
///
/// While the files are unusable, the server keeps the former certificate, and `/health` has the reason. A plain request
/// gets 403 and no redirect.
///
/// # Example
/// ```no_run
/// # fn example(server: catga_http::Server) {
/// use catga_http::Https;
///
/// let server = server.tls(Https::from_files("tls/fullchain.pem", "tls/privkey.pem"));
/// # }
/// ```
#[derive(Clone, Debug)]
#[must_use = "it does nothing before it is given to `Server::tls`"]
// The module has the same condition, but docs.rs labels the re-export in `catga` only by this one.
#[cfg(feature = "https")]
pub struct Https {
    certificate: PathBuf,
    key: PathBuf,
    clients: Option<PathBuf>,
}

impl Https {
    /// Uses the PEM files with the certificate chain (leaf first) and the private key. They may be the same file.
    pub fn from_files(certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        Self { certificate: certificate.into(), key: key.into(), clients: None }
    }

    /// Asks clients for a certificate of one of the CAs in this PEM file, for [`Certificates`](crate::Certificates).
    /// A client without a certificate can still connect, and use another credential.
    pub fn clients(mut self, ca: impl Into<PathBuf>) -> Self {
        self.clients = Some(ca.into());
        self
    }

    /// Overrides the program's files with the files from the settings.
    ///
    /// # Errors
    /// When there is a file, but not both a certificate and a key.
    pub(crate) fn configured(
        of_program: Option<Self>,
        [certificate, key, clients]: [Option<PathBuf>; 3],
    ) -> Result<Option<Self>, String> {
        let files = match of_program {
            Some(own) => (
                certificate.or(Some(own.certificate)),
                key.or(Some(own.key)),
                clients.or(own.clients),
            ),
            None => (certificate, key, clients),
        };
        match files {
            (Some(certificate), Some(key), clients) => Ok(Some(Self { certificate, key, clients })),
            (None, None, None) => Ok(None),
            _ => {
                Err("set both `http.tls_cert` and `http.tls_key`; they may name one file"
                    .to_owned())
            }
        }
    }

    /// # Errors
    /// When a file is unusable.
    pub(crate) fn start(self, host: &Arc<dyn Host>) -> Result<Arc<dyn Encryption>, String> {
        let own = self.clone();
        let read = move || own.read();
        let files = WatchedFiles::open(host, read, move |texts| self.configure(texts))?;
        Ok(Arc::new(TlsServer { files: Arc::new(files), host: Arc::clone(host) }))
    }

    /// Checks that the files are usable.
    pub(crate) fn check(&self) -> Result<(), String> {
        self.configure(&self.read()?).map(drop)
    }

    fn read(&self) -> Result<Vec<String>, String> {
        let paths = [&self.certificate, &self.key].into_iter().chain(&self.clients);
        paths.map(|path| pem::read(path)).collect()
    }

    /// `texts` are the contents of the certificate, key and client CA files, in this order.
    fn configure(&self, texts: &[String]) -> Result<TlsConfig, String> {
        #[allow(
            deprecated,
            reason = "ring lacks post-quantum algorithms, but needs only a C compiler"
        )]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let chain = pem::certificates_in(texts[0].as_bytes(), self.certificate.display())?;
        let key = pem::private_key_in(texts[1].as_bytes(), self.key.display())?;
        let clients = match &self.clients {
            Some(path) => {
                let mut roots = RootCertStore::empty();
                roots.add_parsable_certificates(pem::certificates_in(
                    texts[2].as_bytes(),
                    path.display(),
                )?);
                let verifier =
                    WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
                let verifier = verifier.allow_unauthenticated().build();
                verifier.map_err(|error| format!("cannot use {}: {error}", path.display()))?
            }
            None => WebPkiClientVerifier::no_client_auth(),
        };
        let mut server = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .and_then(|builder| {
                builder.with_client_cert_verifier(clients.clone()).with_single_cert(chain, key)
            })
            .map_err(|error| {
                let certificate = self.certificate.display();
                let key = self.key.display();
                format!("{key} is not a usable key of the certificate in {certificate}: {error}")
            })?;
        server.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(TlsConfig { server: Arc::new(server), clients })
    }
}

struct TlsConfig {
    server: Arc<ServerConfig>,
    clients: Arc<dyn ClientCertVerifier>,
}

#[derive(Clone)]
struct TlsServer {
    files: Arc<WatchedFiles<TlsConfig>>,
    host: Arc<dyn Host>,
}

impl TlsServer {
    fn config(&self) -> Arc<TlsConfig> {
        self.files.get().0
    }
}

impl Encryption for TlsServer {
    fn accept(
        &self,
        connection: Connection,
    ) -> BoxFuture<'static, io::Result<(Connection, Extensions)>> {
        let server = self.clone();
        let acceptor = TlsAcceptor::from(self.config().server.clone());
        Box::pin(async move {
            let stream = acceptor.accept(connection).await?;
            let mut extensions = Extensions::new();
            if let Some(chain) = stream.get_ref().1.peer_certificates() {
                extensions.insert(Arc::new(ClientCertificate::new(chain.to_vec(), server)));
            }
            Ok((Connection::new(stream), extensions))
        })
    }

    fn verifies_clients(&self) -> bool {
        self.config().clients.offer_client_auth()
    }

    fn warning(&self) -> Option<String> {
        self.files.failure().map(|why| format!("HTTPS uses its former files: {why}"))
    }
}

impl fmt::Debug for TlsServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TlsServer")
    }
}
