//! Pings the nodes of a callee.

use std::sync::Arc;
use std::time::Duration;

use axum::http::Request;
use catga_calls::Roster;
use catga_client::{Client, Connector, Error};
use catga_host::Host;

use super::node_url::NodeUrl;
use crate::ShardAccess;

/// Enough for a handshake between continents.
const PING_WAIT: Duration = Duration::from_secs(2);

/// The roster of these nodes, which names them by their URLs.
pub(super) fn roster(host: Arc<dyn Host>, urls: Vec<NodeUrl>, connector: Connector) -> Arc<Roster> {
    let client = Client::new(connector).timeout(PING_WAIT);
    let tasks = host.clone();
    let ping_all = move |roster: &Arc<Roster>| {
        for url in &urls {
            let ping = ping(client.clone(), url.clone(), roster.clone());
            drop(tasks.spawn("call-ping", Box::pin(ping)));
        }
    };
    Roster::new(host, Box::new(ping_all))
}

/// A node answers this probe even without room for other requests. Any status shows that it runs.
async fn ping(client: Client, url: NodeUrl, roster: Arc<Roster>) {
    let base = ShardAccess::node_of(url.as_str());
    let Ok(request) = Request::get(format!("{base}/livez")).body("".into()) else { return };
    match client.send(request).await {
        Ok(_) | Err(Error::TooLarge { .. }) => roster.note_answer(url.as_str()),
        Err(Error::TimedOut(_)) => {}
        Err(_) => roster.note_refusal(url.as_str()),
    }
}
