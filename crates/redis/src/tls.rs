use std::path::PathBuf;
use std::sync::Arc;

use catga_host::tls_client;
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
        let roots = tls_client::roots(self.roots.as_deref())?;
        if roots.is_empty() {
            return Err("no CA is trusted: add `?cacert=FILE` to the address".to_owned());
        }
        if self.certificate.is_some() != self.key.is_some() {
            return Err("the options `cert` and `key` belong together".to_owned());
        }
        let identity = self.certificate.as_deref().zip(self.key.as_deref());
        Ok(Arc::new(tls_client::config(roots, identity)?).into())
    }
}
