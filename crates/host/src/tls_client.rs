//! Builds the rustls configuration of all clients from [PEM files](crate::pem), and decides which servers to trust.

mod certificate;
mod explanation;
#[cfg(test)]
mod fuzz;
mod identity;
mod renewed;
mod trust;
mod verifier;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ConfigBuilder, RootCertStore, WantsVerifier};

pub use self::explanation::{NO_TLS, explain};
use self::identity::Identity;
use self::renewed::Renewed;
use self::trust::Trust;
use self::verifier::Verifier;
use crate::pem::read_certificates;

/// Which servers a client trusts, and how it proves who it is.
///
/// ```no_run
/// use catga_host::tls_client::TlsClient;
///
/// let config = TlsClient::new().ca(Some("ca.pem".as_ref())).load()?;
/// # Ok::<(), String>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use = "it has an effect once it is loaded"]
pub struct TlsClient {
    ca: Option<PathBuf>,
    identity: Option<(PathBuf, PathBuf)>,
    verify: Verify,
    accepts_legacy: bool,
    is_renewed: bool,
}

/// What a client checks in the certificate of a server. The server must always prove that it has the key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Verify {
    /// Nothing, so TLS protects only against those who cannot change the traffic.
    Nothing,
    /// Its issuer and its dates.
    Issuer,
    /// Its issuer, its dates, and that it names the server.
    #[default]
    Full,
}

impl TlsClient {
    /// Trusts the CAs of the system, or those of `SSL_CERT_FILE` and `SSL_CERT_DIR`.
    pub fn new() -> Self {
        Self::default()
    }

    /// Trusts only the certificates in `file`. Each is a CA, or the very certificate of a server, which is then pinned.
    ///
    /// The file is PEM or DER. A pinned certificate must still name the server and be within its dates; without a
    /// `subjectAltName`, its common name counts. Keys are RSA, P-256, P-384 or Ed25519.
    pub fn ca(self, file: Option<&Path>) -> Self {
        Self { ca: file.map(Path::to_owned), ..self }
    }

    /// Sets the files of the client's certificate chain and of its key. They may be the same.
    pub fn identity(self, files: Option<(&Path, &Path)>) -> Self {
        Self { identity: files.map(|(chain, key)| (chain.to_owned(), key.to_owned())), ..self }
    }

    /// Sets what is checked. The default is [`Verify::Full`].
    pub fn verify(self, verify: Verify) -> Self {
        Self { verify, ..self }
    }

    /// Accepts from the CAs of the [file](Self::ca) what OpenSSL accepts: a certificate of X.509 version 1, and a common
    /// name in place of alternative names. A pinned certificate may always have these forms.
    pub fn legacy_certificates(self) -> Self {
        Self { accepts_legacy: true, ..self }
    }

    /// Reads the files again in each handshake, which blocks for that time. While they are unusable, the former content
    /// stays in use.
    pub fn renewed(self) -> Self {
        Self { is_renewed: true, ..self }
    }

    /// Reads the files. Blocks.
    ///
    /// # Errors
    /// When a file is unusable, the key does not belong to the certificate, or there is no CA.
    pub fn load(&self) -> Result<ClientConfig, String> {
        let options = self.clone();
        let read = move || Trust::read(&options);
        let trust = (self.verify != Verify::Nothing)
            .then(|| Renewed::read(self.is_renewed && self.ca.is_some(), Box::new(read)));
        let algorithms = provider().signature_verification_algorithms;
        let verifier = Arc::new(Verifier { algorithms, trust: trust.transpose()? });
        let config = builder()?.dangerous().with_custom_certificate_verifier(verifier);
        let mut config = match self.identity.clone() {
            Some((chain, key)) => {
                let read = Box::new(move || identity::read(&chain, &key));
                let key = Renewed::read(self.is_renewed, read)?;
                config.with_client_cert_resolver(Arc::new(Identity(key)))
            }
            None => config.with_no_client_auth(),
        };
        // A resumed session keeps the certificates of its first handshake, and passes them on to later sessions.
        if self.is_renewed && (self.ca.is_some() || self.identity.is_some()) {
            config.resumption = Resumption::disabled();
        }
        Ok(config)
    }
}

/// Reads the CAs in the file `ca`, or else those of the system, which may have none. Blocks.
///
/// It is for [`config`]. Prefer [`TlsClient`], which also accepts a server's own certificate.
///
/// # Errors
/// When the file cannot be read, or has no valid certificate.
pub fn roots(ca: Option<&Path>) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(match ca {
        Some(path) => read_certificates(path)?,
        None => rustls_native_certs::load_native_certs().certs,
    });
    match ca {
        Some(path) if roots.is_empty() => Err(trust::no_valid_certificate(path)),
        _ => Ok(roots),
    }
}

/// Configures a client that trusts `roots`. `identity` is the files of its own certificate chain and key. Blocks.
///
/// # Errors
/// When a file cannot be read, or the key does not belong to the certificate.
pub fn config(
    roots: RootCertStore,
    identity: Option<(&Path, &Path)>,
) -> Result<ClientConfig, String> {
    let config = builder()?.with_root_certificates(roots);
    Ok(match identity {
        Some((certificate, key)) => {
            let key = SingleCertAndKey::from(identity::read(certificate, key)?);
            config.with_client_cert_resolver(Arc::new(key))
        }
        None => config.with_no_client_auth(),
    })
}

fn builder() -> Result<ConfigBuilder<ClientConfig, WantsVerifier>, String> {
    let builder = ClientConfig::builder_with_provider(provider().into());
    builder.with_safe_default_protocol_versions().map_err(|error| error.to_string())
}

#[allow(deprecated, reason = "ring lacks post-quantum algorithms, but needs only a C compiler")]
fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}
