use std::path::PathBuf;
use std::sync::Arc;

use catga_host::tls_client::TlsClient;
use tokio_rustls::TlsConnector;

/// The options of TLS. The certificate of the server and its name are always verified.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct TlsSettings {
    /// The trusted CAs, or the server's own certificate; the CAs of the system if none.
    pub(crate) roots: Option<PathBuf>,
    pub(crate) certificate: Option<PathBuf>,
    pub(crate) key: Option<PathBuf>,
    /// The name that each certificate must have in place of the host. Sentinels usually tell IP addresses.
    pub(crate) name: Option<String>,
}

impl TlsSettings {
    /// Reads the certificates. Blocks.
    ///
    /// # Errors
    /// The file that cannot be used, and why.
    pub(crate) fn load(&self) -> Result<TlsConnector, String> {
        if self.certificate.is_some() != self.key.is_some() {
            return Err("the options `cert` and `key` belong together".to_owned());
        }
        let identity = self.certificate.as_deref().zip(self.key.as_deref());
        let client = TlsClient::new().ca(self.roots.as_deref()).identity(identity);
        Ok(Arc::new(client.legacy_certificates().renewed().load()?).into())
    }
}
