use std::sync::Arc;
use std::time::Duration;

use catga_host::{Host, Task, timeout};
use catga_tape::StoreError;

use super::directory::PeerDirectory;

/// How long the registry lists a process that was killed.
const LIFETIME: Duration = Duration::from_secs(15);

/// Several renewals may fail within one lifetime.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(3);

/// How long a stop waits for the database. The registration expires anyway.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(1);

/// Keeps this process in the registry until it is dropped.
#[derive(Debug)]
pub(super) struct Registration {
    renewing: Task,
}

impl Registration {
    /// Registers this process, and spawns the task that renews the registration.
    ///
    /// # Errors
    /// When the database cannot be reached, or the registry is full.
    pub(super) async fn start(
        host: &Arc<dyn Host>,
        directory: &Arc<PeerDirectory>,
    ) -> Result<Self, StoreError> {
        register(directory).await?;
        let renewing = Box::pin(renew(host.clone(), directory.clone()));
        Ok(Self { renewing: host.spawn("registration", renewing) })
    }

    /// Removes this process from the registry.
    pub(super) async fn end(self, host: &dyn Host, directory: &PeerDirectory) {
        drop(self);
        let removed =
            timeout(host, REMOVAL_TIMEOUT, directory.registry.remove(&directory.me)).await;
        if removed != Ok(Ok(())) {
            tracing::debug!(
                ?removed,
                "cannot remove the registration of this node: it will expire"
            );
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.renewing.abort();
    }
}

async fn register(directory: &PeerDirectory) -> Result<(), StoreError> {
    directory.registry.register(&directory.me, &directory.endpoint, LIFETIME).await
}

async fn renew(host: Arc<dyn Host>, directory: Arc<PeerDirectory>) {
    let mut has_failed = false;
    loop {
        host.sleep(RENEWAL_INTERVAL).await;
        let renewed = register(&directory).await;
        if let (Err(error), false) = (&renewed, has_failed) {
            tracing::warn!(%error, "cannot renew the registration of this node: new nodes will not find it");
        }
        has_failed = renewed.is_err();
    }
}
