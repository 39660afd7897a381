//! Live events as server-sent events (HTML standard, section 9.2).

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use catga_host::timeout;
use catga_runtime::{Events, HistoryCursor, LiveEvents, Node};
use catga_vocabulary::{Fault, FaultCode};
use futures_util::stream::unfold;
use tokio::sync::OwnedSemaphorePermit;

use super::{Rejection, parameters, views};
use crate::Caller;
use crate::admin::request::{AdminRequest, Answer};
use crate::base::drain::DrainState;
use crate::base::invalid::Invalid;
use crate::response::sse;

/// The maximum number of live readers of a node.
pub(super) const READERS_MAX: usize = 64;

/// How often a reader checks whether the node is draining.
const LOOK: Duration = Duration::from_secs(1);

/// The number of idle checks before a keep-alive comment is sent. Proxies close a silent connection after a minute.
const SILENT_LOOKS: u32 = 15;

/// Streams the recorded events, and then new events as they are recorded.
pub(super) fn respond(request: &AdminRequest, mut events: Events) -> Answer {
    let state = &request.state;
    let Ok(permit) = Arc::clone(&state.history.live_readers).try_acquire_owned() else {
        let message =
            format!("{READERS_MAX} live readers are connected to this node; try another one");
        return Err(Fault::new(FaultCode::Overloaded, message).into());
    };
    if let Some(last) = request.head.headers.get(sse::LAST_EVENT_ID) {
        let last = parameters::cursor(last.to_str().unwrap_or("?"));
        let last =
            last.map_err(|why| Rejection::Invalid(vec![Invalid::header("Last-Event-ID", why)]))?;
        events = events.after(last);
    }
    // Fails before the stream starts. After a mid-stream failure, the client would reconnect forever.
    events.check_places()?;
    let reader = LiveHistory {
        events: events.live(),
        views: views::EventViews::default(),
        node: request.node.clone(),
        drain: state.history.drain.clone(),
        caller: Caller::of(&request.head),
        _permit: permit,
    };
    let next = async |mut reader: Box<LiveHistory>| {
        let text = reader.next().await?;
        if let Some(caller) = &reader.caller
            && !caller.is_valid().await
        {
            return None;
        }
        Some((text, reader))
    };
    Ok(sse::response(Body::from_stream(unfold(Box::new(reader), next))))
}

struct LiveHistory {
    events: LiveEvents,
    views: views::EventViews,
    node: Node,
    drain: DrainState,
    /// None for the admin token.
    caller: Option<Caller>,
    _permit: OwnedSemaphorePermit,
}

impl LiveHistory {
    /// The next part of the response; none once the node drains. The client then continues at another node.
    async fn next(&mut self) -> Option<Result<String, Fault>> {
        for _ in 0..SILENT_LOOKS {
            if self.drain.is_draining() {
                return None;
            }
            if let Ok(event) = timeout(&**self.node.host(), LOOK, self.events.next()).await {
                let event = match event? {
                    Ok(event) => event,
                    Err(fault) => return Some(Err(fault)),
                };
                let view = self.views.of(&self.node, &event).await;
                let data = serde_json::to_string(&view).expect("an event is written as JSON");
                return Some(Ok(sse::message(HistoryCursor::from(&event), &data)));
            }
        }
        Some(Ok(sse::COMMENT.to_owned()))
    }
}
