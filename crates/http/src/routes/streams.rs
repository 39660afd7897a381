//! Limits the open streams and long polls of a server, and ends them on drain or when the credential ends.

mod changes;
mod counts;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::request::Parts;
use axum::response::Response;
use catga_host::{BoxFuture, Host, timeout};
use catga_runtime::Node;
use futures_util::stream::{BoxStream, StreamExt, iter, unfold};
use parking_lot::Mutex;

use self::changes::ChangeNotifier;
pub(crate) use self::changes::Changes;
pub(crate) use self::counts::StreamLimits;
use self::counts::{Client, OpenCounts};
use crate::Principal;
use crate::auth::access::{AccessError, AdmittedClient, Guard, RECHECK_INTERVAL};
use crate::auth::layer_recheck::Admission;
use crate::base::drain::DrainState;
use crate::response::sse;
use crate::routes::RouteSettings;

/// Proxies close a connection that is silent for a minute.
const COMMENT_INTERVAL: Duration = Duration::from_secs(15);

/// The browser's reconnect delay in milliseconds: short after an orderly end, longer after a failure.
const RETRY_AFTER_END: &str = "retry: 100\n\n";
const RETRY_AFTER_FAILURE: &str = "retry: 1000\n\n";

pub(crate) struct StreamLimiter {
    pub(crate) changes: Arc<ChangeNotifier>,
    drain: DrainState,
    open: Mutex<OpenCounts>,
}

/// The permit of one stream or long poll.
pub(crate) struct OpenStream {
    streams: Arc<StreamLimiter>,
    client: Option<Client>,
    host: Arc<dyn Host>,
    credential: Option<Arc<(Arc<Guard>, Principal, Parts)>>,
    /// The request, if it has no caller and has passed layers.
    behind_layers: Option<Box<Parts>>,
    /// Ready when the server drains or the credential has ended.
    ended: BoxFuture<'static, ()>,
}

struct LastReply {
    json: Vec<u8>,
    _open: OpenStream,
}

impl AsRef<[u8]> for LastReply {
    fn as_ref(&self) -> &[u8] {
        &self.json
    }
}

impl StreamLimiter {
    pub(crate) fn start(node: &Node, settings: &RouteSettings) -> Arc<Self> {
        let changes = ChangeNotifier::start(node);
        let drain = settings.drain.clone();
        let open = Mutex::new(OpenCounts::new(settings.streams));
        let streams = Arc::new(Self { changes, drain, open });
        let weak = Arc::downgrade(&streams);
        node.register_table("live streams", move || Some(weak.upgrade()?.open.lock().usage()));
        streams
    }

    /// # Errors
    /// When the server or the client has too many.
    pub(crate) fn open(
        self: &Arc<Self>,
        guard: &Arc<Guard>,
        admitted: &AdmittedClient,
        request: &Parts,
    ) -> Result<OpenStream, AccessError> {
        let caller = admitted.caller().cloned();
        let client = match &caller {
            Some(caller) => Some(Client::Caller(caller.id.clone(), caller.tenant.clone())),
            None => guard.access.rates.address_of(request).map(Client::Address),
        };
        self.open.lock().add(client.as_ref()).map_err(AccessError::Overloaded)?;
        let drain = self.drain.clone();
        let host = Arc::clone(&guard.access.host);
        let credential =
            caller.map(|caller| Arc::new((Arc::clone(guard), caller, request.clone())));
        let is_behind_layers = credential.is_none() && Admission::of(request).is_some();
        let behind_layers = is_behind_layers.then(|| Box::new(request.clone()));
        let watched = credential.clone();
        let ended = Box::pin(async move {
            let Some((guard, caller, request)) = watched.as_deref() else {
                return drain.begun().await;
            };
            tokio::select! {
                () = drain.begun() => {}
                () = Box::pin(guard.credential_ended(caller.clone(), request, RECHECK_INTERVAL)) => {}
            }
        });
        Ok(OpenStream { streams: Arc::clone(self), client, host, credential, behind_layers, ended })
    }
}

impl OpenStream {
    /// Runs `work`, or returns None if the stream must end first. Must not be called again after None.
    pub(crate) async fn unless_ended<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        let credential = self.credential.as_deref();
        let output = tokio::select! {
            biased;
            () = &mut self.ended => return None,
            output = work => output,
        };
        if let Some((guard, caller, request)) = credential {
            // It may have been revoked during the wait.
            Box::pin(guard.recheck(caller, request)).await?;
        }
        if let Some(request) = self.behind_layers.as_deref()
            && let Some(admission) = Admission::of(request)
            && !admission.holds_for(request).await
        {
            return None;
        }
        Some(output)
    }

    /// The reply of a long poll, which counts as open until a connection has written all of it.
    pub(crate) fn until_sent(self, json: Vec<u8>) -> Bytes {
        Bytes::from_owner(LastReply { json, _open: self })
    }

    /// Sends `first` and then `events`. The next event is produced only when the client can receive it.
    pub(crate) fn respond(self, first: &str, events: BoxStream<'static, String>) -> Response {
        let rest = unfold(Some((self, events)), |state| async move {
            let (mut open, mut events) = state?;
            let host = Arc::clone(&open.host);
            let text =
                match open.unless_ended(timeout(&*host, COMMENT_INTERVAL, events.next())).await {
                    None => return Some((RETRY_AFTER_END.to_owned(), None)),
                    Some(Ok(event)) => event?,
                    Some(Err(_)) => sse::COMMENT.to_owned(),
                };
            Some((text, Some((open, events))))
        });
        let all = iter([format!("{RETRY_AFTER_FAILURE}{first}")]).chain(rest);
        sse::response(Body::from_stream(all.map(Ok::<_, Infallible>)))
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.streams.open.lock().remove(self.client.take());
    }
}
