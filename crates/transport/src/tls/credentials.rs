use std::sync::Arc;
use std::time::Duration;

use catga_host::Host;
use catga_vocabulary::NodeName;
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use super::Tls;
use super::files::{TlsError, TlsFileContents};
use super::keys::{CertificateOwner, TlsKeys};

/// The TLS keys of a node and the CAs of its peers, from the newest valid files.
pub struct Credentials {
    pub(super) host: Arc<dyn Host>,
    tls: Tls,
    owner: CertificateOwner,
    keys: watch::Sender<Arc<TlsKeys>>,
    /// The digest and error of the current files, if they are invalid.
    failure: Mutex<Option<([u8; 32], TlsError)>>,
}

/// The status of a node's certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Certificate {
    /// The start of its validity, since the Unix epoch.
    pub not_before: Duration,
    /// The end of its validity, since the Unix epoch.
    pub not_after: Duration,
    /// The remaining validity, or zero if it has expired.
    pub valid_for: Duration,
    /// Why the current files were rejected, if they were.
    pub reload_failure: Option<TlsError>,
}

impl Credentials {
    /// Loads the files of `tls`, whose certificate must name `node` in `cluster`. Blocks while it reads.
    ///
    /// # Errors
    /// All problems of the files.
    pub fn load(
        host: Arc<dyn Host>,
        tls: Tls,
        cluster: &str,
        node: &NodeName,
    ) -> Result<Arc<Self>, TlsError> {
        let owner =
            CertificateOwner { cluster: cluster.to_owned(), node: node.as_str().to_owned() };
        let contents = TlsFileContents::read(&*host.files(), &tls);
        let keys = watch::Sender::new(Arc::new(TlsKeys::new(&host, &tls, &owner, contents)?));
        let this = Self { host, tls, owner, keys, failure: Mutex::default() };
        let valid_for_s = this.certificate().valid_for.as_secs();
        tracing::info!(valid_for_s, "using TLS between nodes");
        Ok(Arc::new(this))
    }

    /// Reloads the files, as happens periodically. True if they have changed: new connections then use them,
    /// and open ones are renewed soon. Blocks while it reads.
    ///
    /// # Errors
    /// All problems of the files. The old keys stay in use.
    pub fn reload(&self) -> Result<bool, TlsError> {
        let contents = TlsFileContents::read(&*self.host.files(), &self.tls);
        let digest = contents.digest();
        if digest == self.keys.borrow().digest {
            self.set_failure(None);
            return Ok(false);
        }
        match TlsKeys::new(&self.host, &self.tls, &self.owner, contents) {
            Ok(keys) => {
                self.keys.send_replace(Arc::new(keys));
                self.set_failure(None);
                let valid_for_s = self.certificate().valid_for.as_secs();
                tracing::info!(valid_for_s, "loaded new certificates");
                Ok(true)
            }
            Err(error) => {
                if self.set_failure(Some((digest, error.clone()))) {
                    tracing::error!(%error, "rejected new certificates: the old ones stay in use");
                }
                Err(error)
            }
        }
    }

    /// Like [`reload`](Self::reload), on a separate thread.
    ///
    /// # Errors
    /// As for [`reload`](Self::reload).
    ///
    /// # Cancel safety
    /// If the future is dropped, the files may still be reloaded.
    pub async fn reload_on_thread(self: &Arc<Self>) -> Result<bool, TlsError> {
        let (sender, receiver) = oneshot::channel();
        let this = Arc::clone(self);
        // An error means that the caller has given up.
        let reload = async move { drop(sender.send(this.reload())) };
        drop(self.host.spawn_thread("tls files", Box::pin(reload)));
        let shut_down = || TlsError { faults: vec!["the node has shut down".to_owned()] };
        receiver.await.unwrap_or_else(|_| Err(shut_down()))
    }

    /// The status of the node's certificate.
    pub fn certificate(&self) -> Certificate {
        let [not_before, not_after] = self.keys.borrow().valid;
        let valid_for = not_after.saturating_sub(Duration::from_millis(self.host.wall_ms()));
        let failure = self.failure.lock();
        let reload_failure = failure.as_ref().map(|(_, error)| error.clone());
        Certificate { not_before, not_after, valid_for, reload_failure }
    }

    /// Stores why the files are invalid. True if the files have changed since the last call.
    fn set_failure(&self, failure: Option<([u8; 32], TlsError)>) -> bool {
        let mut current = self.failure.lock();
        let digest =
            |failure: &Option<([u8; 32], TlsError)>| failure.as_ref().map(|(digest, _)| *digest);
        let is_new = digest(&current) != digest(&failure);
        *current = failure;
        is_new
    }

    /// Reloads the files until the future is dropped.
    pub(crate) async fn reload_periodically(self: Arc<Self>) {
        loop {
            self.host.sleep(self.tls.reload_interval).await;
            // Errors are logged.
            let _ = self.reload();
        }
    }

    /// The age at which connections are renewed.
    pub(crate) fn link_age_max(&self) -> Duration {
        self.tls.link_age_max
    }

    pub(crate) fn key_changes(&self) -> KeyChanges {
        KeyChanges(self.keys.subscribe())
    }

    pub(super) fn keys(&self) -> Arc<TlsKeys> {
        Arc::clone(&self.keys.borrow())
    }
}

catga_host::debug_fields!(Credentials { tls, owner, .. });

/// A subscription to changes of the keys.
pub(crate) struct KeyChanges(watch::Receiver<Arc<TlsKeys>>);

impl KeyChanges {
    /// Completes when the keys have changed.
    pub(crate) async fn next(&mut self) {
        if self.0.changed().await.is_err() {
            std::future::pending().await
        }
    }
}
