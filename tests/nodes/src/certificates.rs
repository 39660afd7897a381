//! A certificate authority that installs TLS files on simulated disks.

use std::path::{Path, PathBuf};
use std::time::Duration;

use catga::backend::{Tls, certificate_name};
use catga::host::{Host, Open};
use catga_servers::Ca;
use catga_testkit::VirtualHost;

use crate::cluster::{CLUSTER, name};

const DIR: &str = "/tls";

/// Signs the certificates of nodes.
#[derive(Debug)]
pub struct CertificateAuthority(Ca);

impl Default for CertificateAuthority {
    fn default() -> Self {
        Self(Ca::new("a CA"))
    }
}

impl CertificateAuthority {
    /// Installs a new certificate for the node on machine `number`, and `trusted` as its CAs.
    pub async fn install(&self, host: &VirtualHost, number: usize, trusted: &[&Self]) {
        let issued = self.0.issue("node", &[&certificate_name(CLUSTER, &name(number))]);
        let cas: String = trusted.iter().map(|ca| ca.0.pem()).collect();
        put(host, "ca.pem", &cas).await;
        put(host, "node.pem", &issued.certificate).await;
        put(host, "node.key", &issued.key).await;
    }

    /// Returns the CA certificate as PEM.
    pub fn pem(&self) -> String {
        self.0.pem()
    }

    /// Returns the private key as PEM.
    pub fn key_pem(&self) -> String {
        self.0.key_pem()
    }
}

/// Returns the TLS configuration, which reloads the files every second.
pub fn tls() -> Tls {
    let [ca, certificate, key] = ["ca.pem", "node.pem", "node.key"].map(path);
    Tls::from_files(ca, certificate, key).reload_interval(Duration::from_secs(1))
}

/// Returns the path of a TLS file.
pub fn path(file: &str) -> PathBuf {
    Path::new(DIR).join(file)
}

/// Replaces a TLS file on `host`.
///
/// # Panics
/// If the file cannot be written.
pub async fn put(host: &VirtualHost, file: &str, content: &str) {
    let files = host.files();
    files.create_dir(Path::new(DIR)).await.expect("a directory");
    let (path, new) = (path(file), path("new"));
    let written = files.open(&new, Open::Create).expect("a file");
    written.write_at(content.as_bytes(), 0).expect("there is room");
    files.rename(&new, &path).expect("in its place");
}
