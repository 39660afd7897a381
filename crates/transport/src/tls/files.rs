use catga_host::Files;
use catga_host::pem::{certificates_in, private_key_in};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use sha2::{Digest, Sha256};

use super::Tls;
use super::pem::read_pem;

/// The TLS files cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot use TLS between nodes: {}", faults.join("; "))]
pub struct TlsError {
    /// All problems. Each names its file.
    pub faults: Vec<String>,
}

/// The raw content of the files, or why they cannot be read.
pub(super) struct TlsFileContents {
    ca: Result<Vec<u8>, String>,
    certificate: Result<Vec<u8>, String>,
    key: Result<Vec<u8>, String>,
}

/// The parsed files, which may be inconsistent.
pub(super) struct ParsedFiles {
    pub(super) cas: Vec<CertificateDer<'static>>,
    pub(super) chain: Vec<CertificateDer<'static>>,
    pub(super) key: PrivateKeyDer<'static>,
}

impl TlsFileContents {
    pub(super) fn read(files: &dyn Files, tls: &Tls) -> Self {
        Self {
            ca: read_pem(files, &tls.ca),
            certificate: read_pem(files, &tls.certificate),
            key: read_pem(files, &tls.key),
        }
    }

    /// Identifies the contents and errors, to detect changes.
    pub(super) fn digest(&self) -> [u8; 32] {
        let mut digest = Sha256::new();
        for content in [&self.ca, &self.certificate, &self.key] {
            let (is_readable, bytes) = match content {
                Ok(bytes) => (1, bytes.as_slice()),
                Err(why) => (0, why.as_bytes()),
            };
            digest.update([is_readable]);
            digest.update((bytes.len() as u64).to_le_bytes());
            digest.update(bytes);
        }
        digest.finalize().into()
    }

    /// Parses the files.
    ///
    /// # Errors
    /// All files that are missing or invalid.
    pub(super) fn parse(self, tls: &Tls) -> Result<ParsedFiles, TlsError> {
        let cas = self.ca.and_then(|pem| certificates_in(&pem, tls.ca.display()));
        let chain = self.certificate;
        let chain = chain.and_then(|pem| certificates_in(&pem, tls.certificate.display()));
        let key = self.key.and_then(|pem| private_key_in(&pem, tls.key.display()));
        match (cas, chain, key) {
            (Ok(cas), Ok(chain), Ok(key)) => Ok(ParsedFiles { cas, chain, key }),
            (cas, chain, key) => {
                let faults = [cas.err(), chain.err(), key.err()];
                Err(TlsError { faults: faults.into_iter().flatten().collect() })
            }
        }
    }
}
