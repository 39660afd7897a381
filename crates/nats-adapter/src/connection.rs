//! Owns the links to NATS and their thread. Stores, couriers, bridges and calls send their requests through it.

mod connect;
mod denials;
mod failover;
pub(crate) mod link;
mod requests;

use std::sync::Arc;

use async_nats::Client;
use catga_host::IoThread;
use catga_tape::{Address, Courier, StoreError};
use tokio::sync::OnceCell;
use tokio::task::{AbortHandle, JoinError};

pub(crate) use self::connect::Role;
use self::link::Link;
use crate::NatsOptions;
use crate::courier::NatsCourier;
use crate::names::Application;

/// A connection to NATS, which is opened again whenever it is lost.
///
/// Its I/O runs on a thread of its own, so it can be used on any thread and executor. It is closed when its last clone,
/// store, tape and courier are dropped.
///
/// ```no_run
/// # async fn example() -> Result<(), catga_tape::StoreError> {
/// let connection = catga_nats_adapter::NatsOptions::new("nats://localhost:4222").connect().await?;
/// let has_journal = connection.store("orders")?.pointer().await?.is_some();
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct NatsConnection(Arc<Shared>);

struct Shared {
    options: NatsOptions,
    link: Link,
    /// Readers have a link of their own, so that acknowledgements and heartbeats do not wait behind a backlog.
    reader_link: OnceCell<Link>,
    thread: IoThread,
}

impl NatsConnection {
    pub(crate) async fn open(options: NatsOptions) -> Result<Self, StoreError> {
        Self::open_as(options, Role::new("catga")).await
    }

    pub(crate) async fn open_as(options: NatsOptions, role: Role) -> Result<Self, StoreError> {
        let thread = IoThread::start("nats", 1).map_err(|error| {
            StoreError::Unavailable(format!("cannot start a thread for NATS: {error}"))
        })?;
        let link = thread.spawn(Link::open(options.clone(), role)).await.map_err(failed)??;
        Ok(Self(Arc::new(Shared { options, link, reader_link: OnceCell::new(), thread })))
    }

    /// The courier of the process at `address`, for requests between the nodes of `application`. Sends nothing.
    ///
    /// # Errors
    /// As for [`store`](Self::store), and when the name of the node is longer than 1 KiB.
    pub fn courier(
        &self,
        application: &str,
        address: Address,
    ) -> Result<Arc<dyn Courier>, StoreError> {
        Ok(Arc::new(NatsCourier::new(self.clone(), Application::new(application)?, address)?))
    }

    pub(crate) fn options(&self) -> &NatsOptions {
        &self.0.options
    }

    pub(crate) fn client(&self) -> &Client {
        self.0.link.client()
    }

    /// Starts `task` on the thread of the connection, where the timers and sockets of tokio work. Dropping the future
    /// aborts the task.
    pub(crate) fn spawn<F>(
        &self,
        task: F,
    ) -> impl Future<Output = Result<F::Output, StoreError>> + Send + use<F>
    where
        F: Future<Output: Send + 'static> + Send + 'static,
    {
        let task = self.0.thread.spawn(task);
        let connection = self.clone();
        let abort = AbortOnDrop(task.abort_handle());
        async move {
            let _keeps_the_thread = connection;
            let _abort = abort;
            task.await.map_err(failed)
        }
    }

    pub(crate) fn thread(&self) -> &IoThread {
        &self.0.thread
    }

    pub(crate) fn link(&self) -> &Link {
        &self.0.link
    }

    /// The link of readers, which the first reader opens.
    pub(crate) async fn reader_link(&self) -> Result<&Link, StoreError> {
        let open = async || {
            self.spawn(Link::open(self.options().clone(), Role::new("catga reader"))).await?
        };
        self.0.reader_link.get_or_try_init(open).await
    }
}

struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

fn failed(error: JoinError) -> StoreError {
    StoreError::Unavailable(format!("the NATS client failed: {error}"))
}

catga_host::format_as!(Debug for NatsConnection, |connection| "NatsConnection({})", connection.options());
