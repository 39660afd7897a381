use std::path::{Path, PathBuf};
use std::time::Duration;

/// Configures mutual TLS between nodes: this node's certificate, and the CAs that sign the certificates of its peers.
///
/// The certificate must contain the SAN URI `catga://{cluster id}/node/{node name}`, which
/// [`certificate_name`](super::certificate_name) formats, and no other URI of that scheme. It must allow
/// both serverAuth and clientAuth. Other names in it are ignored.
///
/// The files are reloaded while the node runs, so that certificates and CAs can be replaced. Invalid or
/// inconsistent files are rejected, and the old keys stay in use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tls {
    pub(super) ca: PathBuf,
    pub(super) certificate: PathBuf,
    pub(super) key: PathBuf,
    pub(super) reload_interval: Duration,
    pub(super) link_age_max: Duration,
}

impl Tls {
    /// Uses PEM files: the CAs in `ca`, the node's certificate followed by intermediate ones in `certificate`,
    /// and its private key in `key`.
    pub fn from_files(
        ca: impl AsRef<Path>,
        certificate: impl AsRef<Path>,
        key: impl AsRef<Path>,
    ) -> Self {
        Self {
            ca: ca.as_ref().to_owned(),
            certificate: certificate.as_ref().to_owned(),
            key: key.as_ref().to_owned(),
            reload_interval: Duration::from_secs(10),
            link_age_max: Duration::from_secs(3600),
        }
    }

    /// Replaces the files and keeps the other settings.
    #[must_use]
    pub fn at(
        self,
        ca: impl AsRef<Path>,
        certificate: impl AsRef<Path>,
        key: impl AsRef<Path>,
    ) -> Self {
        let Self { reload_interval, link_age_max, .. } = self;
        Self { reload_interval, link_age_max, ..Self::from_files(ca, certificate, key) }
    }

    /// Sets the interval at which the files are reloaded. The default is 10 s, the minimum 100 ms.
    #[must_use]
    pub fn reload_interval(mut self, interval: Duration) -> Self {
        self.reload_interval = interval.max(Duration::from_millis(100));
        self
    }

    /// Sets the age at which a connection is renewed, since it must not long outlast its certificate. The default
    /// is 1 h, the minimum 1 s.
    #[must_use]
    pub fn link_age_max(mut self, age: Duration) -> Self {
        self.link_age_max = age.max(Duration::from_secs(1));
        self
    }
}
