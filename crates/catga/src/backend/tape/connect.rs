//! What a node gets by connecting to its servers: the stores, and the way to its peers.

use std::sync::Arc;

use catga_host::{BoxFuture, Connection, Host};
use catga_journal::FillLevel;
use catga_runtime::{CertificateStatus, OpenListener};
use catga_tape::{Courier, Store, has_journal};
use catga_vocabulary::{Fault, FaultCode};

/// The stores of an application.
pub(super) struct Stores {
    pub(super) journal: Arc<dyn Store>,
    /// The stores that are configured but not selected.
    pub(super) unused: Vec<Arc<dyn Store>>,
    #[cfg(feature = "nats")]
    pub(super) nats: Option<catga_nats_adapter::NatsConnection>,
}

/// How a node reaches its peers.
pub(super) struct Transport {
    pub(super) courier: Arc<dyn Courier>,
    /// Some if peers connect to the node's HTTP port.
    pub(super) port: Option<(Arc<dyn OpenListener>, Arc<dyn PeerPort>)>,
}

/// A courier that gets its connections from the node's HTTP server.
pub(super) trait PeerPort: Send + Sync {
    fn accept(&self, connection: Connection) -> BoxFuture<'static, ()>;
    fn held(&self) -> Vec<FillLevel>;

    /// None without TLS.
    fn certificate(&self) -> Option<CertificateStatus> {
        None
    }

    /// Reloads the TLS files. Returns true if they have changed.
    fn reload_certificate(&self) -> BoxFuture<'_, Result<bool, String>> {
        Box::pin(std::future::ready(Ok(false)))
    }
}

#[cfg(feature = "postgres")]
impl PeerPort for crate::backend::links::LinkCourier {
    fn accept(&self, connection: Connection) -> BoxFuture<'static, ()> {
        Self::accept(self, connection)
    }

    fn held(&self) -> Vec<FillLevel> {
        Self::held(self)
    }

    #[cfg(feature = "tls")]
    fn certificate(&self) -> Option<CertificateStatus> {
        let certificate = self.credentials()?.certificate();
        let lifetime = certificate.not_after.saturating_sub(certificate.not_before);
        let mut status = CertificateStatus::new(certificate.valid_for, lifetime);
        status.refused = certificate.reload_failure.map(|error| error.to_string());
        Some(status)
    }

    #[cfg(feature = "tls")]
    fn reload_certificate(&self) -> BoxFuture<'_, Result<bool, String>> {
        Box::pin(async {
            let Some(credentials) = self.credentials() else { return Ok(false) };
            credentials.reload_on_thread().await.map_err(|error| error.to_string())
        })
    }
}

impl Stores {
    pub(super) fn only(journal: Arc<dyn Store>) -> Self {
        Self {
            journal,
            unused: Vec::new(),
            #[cfg(feature = "nats")]
            nats: None,
        }
    }

    /// Fails if an unselected store has a journal of the application, since other nodes might be using it.
    pub(super) async fn check_unused(&self, host: &dyn Host, app: &str) -> Result<(), Fault> {
        for unused in &self.unused {
            match has_journal(host, &**unused).await {
                Ok(false) => {}
                Ok(true) => {
                    let message = format!(
                        "the application `{app}` has a journal in {unused}, and this node would use {}. \
                         If this node is a copy, as for a rehearsal, leave that journal alone, and give the copy \
                         servers of its own, NATS too. Otherwise choose the right store with Journal__In, and unset \
                         the connection to the other. Only after a migration from JetStream, delete the application's \
                         streams there, with all commands that the new journal lacks",
                        self.journal
                    );
                    return Err(Fault::new(FaultCode::LogUnavailable, message));
                }
                Err(error) => {
                    tracing::info!(store = %unused, %error, "cannot look for another journal of the application");
                }
            }
        }
        Ok(())
    }
}
