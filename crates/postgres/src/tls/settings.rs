use std::path::PathBuf;
use std::sync::Arc;

use catga_host::{pem, tls_client};
use rustls::client::WebPkiServerVerifier;
use rustls::crypto::ring;
use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, RootCertStore};

use super::verifier::{Authorities, Verifier};

/// The options of a URL that are about TLS.
#[derive(Debug, Default)]
pub(crate) struct TlsSettings {
    mode: Option<Mode>,
    roots: Option<Roots>,
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
}

/// The value of `sslmode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Disable,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

/// The value of `sslrootcert`.
#[derive(Debug, PartialEq, Eq)]
enum Roots {
    System,
    File(PathBuf),
}

impl TlsSettings {
    /// No TLS.
    pub(crate) fn disabled() -> Self {
        Self { mode: Some(Mode::Disable), ..Self::default() }
    }

    /// Sets the option `name`. Returns false if it is not about TLS.
    ///
    /// # Errors
    /// When its value is invalid.
    pub(crate) fn set(&mut self, name: &str, value: &str) -> Result<bool, String> {
        match name {
            "sslmode" => self.mode = Some(mode(value)?),
            "sslrootcert" if value == "system" => self.roots = Some(Roots::System),
            "sslrootcert" => self.roots = Some(Roots::File(value.into())),
            "sslcert" => self.certificate = Some(value.into()),
            "sslkey" => self.key = Some(value.into()),
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Returns whether the server must use TLS; none if it must not.
    ///
    /// # Errors
    /// When options contradict each other.
    pub(crate) fn check(&self) -> Result<Option<bool>, String> {
        let mode = self.mode();
        if matches!(mode, Mode::VerifyCa | Mode::VerifyFull) && self.roots.is_none() {
            return Err(
                "`sslmode=verify-ca` and `verify-full` need the certificate of the CA: add \
                        `sslrootcert=FILE`, or `sslrootcert=system` for the CAs of the system"
                    .to_owned(),
            );
        }
        if self.roots == Some(Roots::System) && mode != Mode::VerifyFull {
            return Err("`sslrootcert=system` needs `sslmode=verify-full`: anyone can get a certificate of a \
                        public CA, so the name must be checked"
                .to_owned());
        }
        if self.certificate.is_some() != self.key.is_some() {
            return Err("`sslcert` and `sslkey` belong together".to_owned());
        }
        Ok(match mode {
            Mode::Disable => None,
            Mode::Prefer => Some(false),
            Mode::Require | Mode::VerifyCa | Mode::VerifyFull => Some(true),
        })
    }

    /// Reads the certificates. Blocks.
    ///
    /// # Errors
    /// The file that cannot be used, and why.
    pub(crate) fn load(&self) -> Result<ClientConfig, String> {
        #[allow(
            deprecated,
            reason = "ring lacks post-quantum algorithms, but needs only a C compiler"
        )]
        let provider = Arc::new(ring::default_provider());
        let mode = self.mode();
        // As in libpq, a CA that is given is used for `require` too.
        let authorities = match (&self.roots, mode) {
            (None, _) | (_, Mode::Disable | Mode::Prefer) => None,
            (Some(roots), _) => {
                let trusted = roots.read()?;
                let mut store = RootCertStore::empty();
                store.add_parsable_certificates(trusted.iter().cloned());
                let verifier =
                    WebPkiServerVerifier::builder_with_provider(store.into(), provider.clone());
                let verifier = verifier.build().map_err(|error| format!("{roots}: {error}"))?;
                Some(Authorities { verifier, trusted, is_name_checked: mode == Mode::VerifyFull })
            }
        };
        let verifier =
            Verifier { algorithms: provider.signature_verification_algorithms, authorities };
        let identity = self.certificate.as_deref().zip(self.key.as_deref());
        let mut config = tls_client::config(RootCertStore::empty(), identity)?;
        config.dangerous().set_certificate_verifier(Arc::new(verifier));
        // Servers from version 17 on expect it.
        config.alpn_protocols = vec![b"postgresql".to_vec()];
        Ok(config)
    }

    fn mode(&self) -> Mode {
        self.mode.unwrap_or(match self.roots {
            Some(Roots::System) => Mode::VerifyFull,
            _ => Mode::Prefer,
        })
    }
}

fn mode(value: &str) -> Result<Mode, String> {
    Ok(match value {
        "disable" => Mode::Disable,
        "prefer" => Mode::Prefer,
        "require" => Mode::Require,
        "verify-ca" => Mode::VerifyCa,
        "verify-full" => Mode::VerifyFull,
        _ => {
            return Err(
                "`sslmode` must be `disable`, `prefer`, `require`, `verify-ca` or `verify-full`"
                    .to_owned(),
            );
        }
    })
}

impl Roots {
    fn read(&self) -> Result<Vec<CertificateDer<'static>>, String> {
        match self {
            Self::File(path) => pem::read_certificates(path),
            Self::System => {
                let found = rustls_native_certs::load_native_certs();
                match found.certs.is_empty() {
                    true => Err(format!("the system has no CAs: {:?}", found.errors)),
                    false => Ok(found.certs),
                }
            }
        }
    }
}

impl std::fmt::Display for Roots {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::File(path) => path.display().fmt(f),
            Self::System => f.write_str("the CAs of the system"),
        }
    }
}
