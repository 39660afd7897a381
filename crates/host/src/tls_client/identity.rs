//! The certificate and the key of a client.

use std::path::Path;
use std::sync::Arc;

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::sign::CertifiedKey;

use super::certificate::Certificate;
use super::provider;
use super::renewed::Renewed;
use crate::pem::{read_certificates, read_private_key};

/// Presents the certificate to each server that asks for one.
#[derive(Debug)]
pub(super) struct Identity(pub(super) Renewed<CertifiedKey>);

impl ResolvesClientCert for Identity {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.0.current())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// Compares the keys itself, since rustls cannot read a certificate of version 1, which many servers accept.
pub(super) fn read(chain_file: &Path, key_file: &Path) -> Result<CertifiedKey, String> {
    let chain = read_certificates(chain_file)?;
    let key = read_private_key(key_file)?;
    let unusable = |why: &str| {
        let chain = chain_file.display();
        let key = key_file.display();
        format!("{key} is not a usable key of the certificate in {chain}: {why}")
    };
    let key = provider().key_provider.load_private_key(key).map_err(|_| {
        unusable("it must be RSA with 2048 to 4096 bits, ECDSA with P-256 or P-384, or Ed25519")
    })?;
    let own = Certificate::read(&chain[0]).ok_or_else(|| unusable("the certificate is damaged"))?;
    if key.public_key().is_some_and(|public| *public != *own.key()) {
        return Err(unusable("the first certificate of the file is for another key"));
    }
    Ok(CertifiedKey::new(chain, key))
}
