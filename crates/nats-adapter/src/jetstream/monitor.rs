//! Reads the settings of a server from its monitoring port.

use std::time::Duration;

use serde::Deserialize;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::options::urls::Endpoint;

const RESPONSE_BYTES_MAX: u64 = 1 << 20;

/// The settings of a server, from `/varz`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ServerSettings {
    pub(crate) name: String,
    /// True with `sync_interval: always`.
    pub(crate) syncs: bool,
}

/// Asks the server at `monitor`. Must run on the I/O thread.
pub(super) async fn ask(monitor: &Endpoint, within: Duration) -> Result<ServerSettings, String> {
    let exchange = async {
        let mut socket = TcpStream::connect(monitor.authority()).await?;
        // A response of HTTP/1.0 has no chunks, and ends with its connection.
        let request = format!("GET /varz HTTP/1.0\r\nHost: {}\r\n\r\n", monitor.authority());
        socket.write_all(request.as_bytes()).await?;
        let mut response = Vec::new();
        socket.take(RESPONSE_BYTES_MAX).read_to_end(&mut response).await.map(|_| response)
    };
    let response =
        timeout(within, exchange).await.map_err(|_| format!("no answer within {within:?}"))?;
    let response = response.map_err(|error| error.to_string())?;
    parse(&response).ok_or_else(|| "it is not a monitoring port of a running JetStream".to_owned())
}

pub(crate) fn parse(response: &[u8]) -> Option<ServerSettings> {
    #[derive(Deserialize)]
    struct Varz {
        server_name: String,
        #[serde(default)]
        jetstream: serde_json::Value,
    }
    let (head, body) = str::from_utf8(response).ok()?.split_once("\r\n\r\n")?;
    head.split(' ').nth(1).filter(|status| *status == "200")?;
    let varz: Varz = serde_json::from_str(body).ok()?;
    // A server that is starting has none yet.
    let config = varz.jetstream.get("config")?;
    Some(ServerSettings { name: varz.server_name, syncs: config["sync_always"] == true })
}
