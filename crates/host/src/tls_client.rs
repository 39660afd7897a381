//! Configures the TLS of clients from [PEM files](crate::pem).

use std::path::Path;

use rustls::{ClientConfig, RootCertStore};

use crate::pem::{read_certificates, read_private_key};

/// Reads the CAs in the file `ca`, or else those of the system, which may have none. Blocks.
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
        Some(path) if roots.is_empty() => {
            Err(format!("{} is damaged: it holds no valid X.509 certificate", path.display()))
        }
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
    #[allow(deprecated, reason = "ring lacks post-quantum algorithms, but needs only a C compiler")]
    let provider = rustls::crypto::ring::default_provider();
    let config = ClientConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .with_root_certificates(roots);
    let Some((certificate, key)) = identity else { return Ok(config.with_no_client_auth()) };
    let config =
        config.with_client_auth_cert(read_certificates(certificate)?, read_private_key(key)?);
    config.map_err(|error| {
        let (certificate, key) = (certificate.display(), key.display());
        format!("{key} is not a usable key of the certificate in {certificate}: {error}")
    })
}
