use std::path::{Path, PathBuf};

use catga_host::read_text;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};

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
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(match &self.ca {
            Some(ca) => certificates(ca)?,
            None => rustls_native_certs::load_native_certs().certs,
        });
        if roots.is_empty() {
            return Err("there is no CA to trust: name a PEM file with one by `tls_ca`".to_owned());
        }
        let provider = rustls::crypto::ring::default_provider().into();
        let config = ClientConfig::builder_with_provider(provider);
        let config =
            config.with_safe_default_protocol_versions().map_err(|error| error.to_string())?;
        let config = config.with_root_certificates(roots);
        let Some((certificate, key)) = &self.identity else {
            return Ok(config.with_no_client_auth());
        };
        let file = key.display();
        let key = PrivateKeyDer::from_pem_slice(read(key)?.as_bytes())
            .map_err(|_| format!("{file} has no unencrypted private key in PEM"))?;
        config
            .with_client_auth_cert(certificates(certificate)?, key)
            .map_err(|error| format!("cannot use the key {file}: {error}"))
    }
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(read(path)?.as_bytes()).collect();
    let all = all.ok().filter(|all| !all.is_empty());
    all.ok_or_else(|| format!("{} has no certificates in PEM", path.display()))
}

fn read(path: &Path) -> Result<String, String> {
    read_text(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
}
