use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::crypto::ring::default_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use tokio_rustls::TlsConnector;

/// The files of `rediss://`. The certificate of the server and its name are always verified.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct TlsSettings {
    /// The trusted CAs; those of the system if none.
    pub(crate) roots: Option<PathBuf>,
    pub(crate) certificate: Option<PathBuf>,
    pub(crate) key: Option<PathBuf>,
}

impl TlsSettings {
    /// Reads the certificates. Blocks.
    ///
    /// # Errors
    /// The file that cannot be used, and why.
    pub(crate) fn load(&self) -> Result<TlsConnector, String> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(match &self.roots {
            Some(file) => certificates(file)?,
            None => rustls_native_certs::load_native_certs().certs,
        });
        if roots.is_empty() {
            return Err("no CA is trusted: add `?cacert=FILE` to the address".to_owned());
        }
        let config = ClientConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .with_root_certificates(roots);
        let config = match (&self.certificate, &self.key) {
            (None, None) => config.with_no_client_auth(),
            (Some(certificate), Some(key)) => {
                let secret =
                    PrivateKeyDer::from_pem_file(key).map_err(|error| invalid(key, error))?;
                let config = config.with_client_auth_cert(certificates(certificate)?, secret);
                config.map_err(|error| invalid(certificate, error))?
            }
            _ => return Err("the options `cert` and `key` belong together".to_owned()),
        };
        Ok(Arc::new(config).into())
    }
}

fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let read = CertificateDer::pem_file_iter(file).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    match read.map_err(|error| invalid(file, error))? {
        none if none.is_empty() => Err(invalid(file, "it has no certificate in the PEM format")),
        some => Ok(some),
    }
}

fn invalid(file: &Path, why: impl Display) -> String {
    format!("cannot use {}: {why}", file.display())
}
