//! The HTTP port of a node on NATS. Peers do not use it.

use std::future::ready;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use catga_config::Settings;
use catga_host::{BoxFuture, Host, VariableError, listen_with_localhost};
use catga_http::StartupListener;
use catga_runtime::OpenListener;
use catga_vocabulary::{Fault, FaultCode};

use super::Nats;
use crate::backend::cluster::listening::bind_error;

impl Nats {
    /// Opens the HTTP port (`BIND` and `PORT`) before the node connects to NATS. If the port is in use, the start
    /// fails without side effects. The port answers probes during startup, until [`serve`](crate::serve()) takes it
    /// over.
    ///
    /// By default a node on NATS opens no port, since its program may serve no HTTP, or have a listener of its own.
    ///
    /// ```no_run
    /// # async fn example() -> catga::Result<()> {
    /// use catga::prelude::*;
    /// use catga::{Nats, Routes};
    ///
    /// let node = Catga::builder().nats(Nats::new("nats://nats1:4222").open_port()).start().await?;
    /// catga::serve(node, Routes::new("Orders")).await?;
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn open_port(self) -> Self {
        Self { opens_port: true, ..self }
    }

    /// Binds the address of the HTTP server if the program called [`Nats::open_port`].
    pub(super) async fn open_http_port(
        &self,
        settings: &Settings,
        host: &Arc<dyn Host>,
    ) -> Result<Option<Arc<dyn OpenListener>>, Fault> {
        if !self.opens_port {
            return Ok(None);
        }
        let invalid = |error: VariableError| Fault::invalid(error.to_string());
        let bind = settings.http.bind.get().map_err(invalid)?;
        let port = settings.http.port.or_built_in().map_err(invalid)?;
        let address = SocketAddr::new(bind.unwrap_or(Ipv4Addr::LOCALHOST.into()), port);
        let listener = if bind.is_some_and(|ip| ip.is_loopback()) {
            host.listen(address).await
        } else {
            listen_with_localhost(&**host, address).await
        };
        let failed = |error| Fault::new(FaultCode::LogUnavailable, bind_error(address, &error));
        let drop_peer = |_| Box::pin(ready(())) as BoxFuture<'static, ()>;
        Ok(Some(StartupListener::open(Arc::clone(host), listener.map_err(failed)?, drop_peer)))
    }
}
