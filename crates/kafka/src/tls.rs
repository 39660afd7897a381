use std::path::PathBuf;

use catga_host::tls_client;
use rustls::ClientConfig;

/// The files for TLS.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tls {
    /// None for the CAs of the system.
    pub(crate) ca: Option<PathBuf>,
    /// The certificate and the key of the client.
    pub(crate) identity: Option<(PathBuf, PathBuf)>,
}

impl Tls {
    pub(crate) fn config(&self) -> Result<ClientConfig, String> {
        let roots = tls_client::roots(self.ca.as_deref())?;
        if roots.is_empty() {
            return Err("there is no CA to trust: name a PEM file with one by `tls_ca`".to_owned());
        }
        let identity = self.identity.as_ref().map(|(certificate, key)| (&**certificate, &**key));
        tls_client::config(roots, identity)
    }
}
