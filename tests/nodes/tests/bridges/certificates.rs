use std::fs;
use std::path::PathBuf;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tempfile::TempDir;

/// The files `ca.pem`, and `server` and `client` with `.pem` and `.key`, for 127.0.0.1.
pub(crate) struct Certificates(TempDir);

impl Certificates {
    pub(crate) fn new() -> Self {
        let certificates = Self(tempfile::tempdir().expect("a directory"));
        let write =
            |file: &str, pem: String| fs::write(certificates.path(file), pem).expect("written");
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let ca = CertifiedIssuer::self_signed(params, KeyPair::generate().expect("a key"))
            .expect("a CA");
        write("ca.pem", ca.pem());
        for name in ["server", "client"] {
            let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).expect("an address");
            params.distinguished_name.push(DnType::CommonName, name);
            let key = KeyPair::generate().expect("a key");
            write(&format!("{name}.pem"), params.signed_by(&key, &ca).expect("signed").pem());
            write(&format!("{name}.key"), key.serialize_pem());
        }
        certificates
    }

    pub(crate) fn path(&self, file: &str) -> PathBuf {
        self.0.path().join(file)
    }

    /// The paths of the CA, of the certificate of the server, and of its key.
    pub(crate) fn of_server(&self) -> [String; 3] {
        ["ca.pem", "server.pem", "server.key"].map(|file| self.path(file).display().to_string())
    }
}
