use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_nats::connection::State;
use async_nats::{
    Client, ClientError, Event, HeaderMap, Message, ServerError, StatusCode, Subscriber,
};
use bytes::Bytes;
use catga_host::Backoff;
use catga_host::IoThread;
use catga_tape::StoreError;
use futures_util::{FutureExt, StreamExt};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::unconstrained;
use tokio::time::{sleep, timeout};

use super::connect::{Role, connect};
use super::denials::{DENIAL_KEPT, Denials, is_of_subscription};
use super::failover::watch_server;
pub(crate) use super::requests::PendingRequest;
use super::requests::{RequestTable, WAITING_MAX};
use crate::NatsOptions;

/// The pause between a denied subscription and the next connection.
const RESUBSCRIBE: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(30));

/// One `async_nats` client, with its socket.
#[derive(Clone)]
pub(crate) struct Link {
    client: Client,
    /// The subject below which responses arrive. It has a `*` in place of the responder, if subjects name that.
    inbox: String,
    state: Arc<LinkState>,
}

/// The state that the client's events update.
#[derive(Default)]
struct LinkState {
    /// The URLs, for logs and errors.
    servers: String,
    requests: Arc<RequestTable>,
    /// Changes whenever the connection is lost.
    losses: watch::Sender<()>,
    denials: watch::Sender<Denials>,
    /// Changes whenever the server denies or drops a subscription, or may have done so.
    denied_subscriptions: watch::Sender<()>,
    /// Why the last attempt to reconnect failed.
    reconnect_error: Mutex<Option<String>>,
}

/// The reason why a request has no response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RequestError {
    /// The request was not passed to the client, for this reason.
    NotSent(String),
    /// The server knows no subscriber of the subject, and has dropped the request.
    NoResponders,
    /// The connection was lost. The client may still send the request on the next one.
    Disconnected,
    TimedOut(Duration),
}

impl Link {
    /// Connects. Must run on the I/O thread.
    pub(super) async fn open(options: NatsOptions, role: Role) -> Result<Self, StoreError> {
        let state = Arc::new(LinkState { servers: options.to_string(), ..LinkState::default() });
        let observer = state.clone();
        let denied = state.denied_subscriptions.subscribe();
        let observe = move |event| observer.observe(role.name, event);
        // Boxed, since it is large.
        let client = Box::pin(connect(&options, &role, observe)).await?;
        let inbox = client.new_inbox();
        let link = Self { client, inbox, state };
        let mut responses =
            link.subscribe(format!("{}.*", link.inbox)).map_err(|error| link.failure(&error))?;
        tokio::spawn(resubscribe(link.client.clone(), denied));
        if role.fails_over {
            tokio::spawn(watch_server(link.clone(), options.endpoints().len() > 1));
        }
        let requests = link.state.requests.clone();
        tokio::spawn(async move {
            while let Some(response) = responses.next().await {
                requests.complete(response);
            }
        });
        Ok(link)
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// Changes when the connection is lost after this call.
    pub(crate) fn losses(&self) -> watch::Receiver<()> {
        self.state.losses.subscribe()
    }

    /// Subscribes to `subject`, before any request that is sent later.
    pub(crate) fn subscribe(&self, subject: String) -> Result<Subscriber, RequestError> {
        self.enqueue(self.client.subscribe(subject))
    }

    /// Subscribes also during an outage, for the next connection. None if the queue of the client is full.
    pub(crate) fn subscribe_later(&self, subject: String) -> Option<Subscriber> {
        unconstrained(self.client.subscribe(subject)).now_or_never()?.ok()
    }

    /// Passes a request to the client at once, so that requests are sent in the order of the calls.
    pub(crate) fn send(
        &self,
        subject: String,
        headers: HeaderMap,
        body: Bytes,
    ) -> Result<PendingRequest, RequestError> {
        self.send_with_inbox(&self.inbox, subject, headers, body)
    }

    /// As [`send`](Self::send), and takes only a response on a subject that names `responder`.
    pub(crate) fn send_to(
        &self,
        responder: &str,
        subject: String,
        headers: HeaderMap,
        body: Bytes,
    ) -> Result<PendingRequest, RequestError> {
        self.send_with_inbox(&self.inbox.replace('*', responder), subject, headers, body)
    }

    /// Waits until the server has handled all that was sent before, which the client's `flush` does not. It sends itself
    /// a response as `responder`. A denial is an answer too.
    pub(crate) async fn echo(&self, responder: &str) -> Result<(), RequestError> {
        let mut denials = self.denials();
        let inbox = self.inbox.replace('*', responder);
        let pending = self.state.requests.add(&inbox).ok_or(RequestError::Disconnected)?;
        let subject = pending.reply.clone();
        if let Some(why) = self.outage() {
            return Err(RequestError::NotSent(why));
        }
        let sent = self.client.publish(subject.clone(), Bytes::new()).await;
        sent.map_err(|error| RequestError::NotSent(error.to_string()))?;
        let echoed = tokio::select! {
            echo = pending.response() => echo.map(drop).ok_or(RequestError::Disconnected),
            _ = denials.wait_for(|seen| seen.of_subscription().is_some() || seen.has_named(&subject)) => Ok(()),
        };
        // With `allow_responses` the server denies the echo, which is no problem.
        self.forget_denial_of(&subject);
        echoed
    }

    fn send_with_inbox(
        &self,
        inbox: &str,
        subject: String,
        headers: HeaderMap,
        body: Bytes,
    ) -> Result<PendingRequest, RequestError> {
        let pending = self.state.requests.add(inbox).ok_or_else(|| {
            RequestError::NotSent(format!("{WAITING_MAX} requests wait for their responses"))
        })?;
        let reply = pending.reply.clone();
        self.enqueue(self.client.publish_with_reply_and_headers(subject, reply, headers, body))?;
        Ok(pending)
    }

    /// Runs a client call that only enqueues a command. Fails if the queue is full or there is no connection.
    pub(crate) fn enqueue<T, E: fmt::Display>(
        &self,
        call: impl Future<Output = Result<T, E>>,
    ) -> Result<T, RequestError> {
        // A disconnected client would buffer the message, and send it after an unbounded delay.
        if let Some(why) = self.outage() {
            return Err(RequestError::NotSent(why));
        }
        // Unconstrained, because tokio otherwise makes a busy task yield although the queue has room.
        match unconstrained(call).now_or_never() {
            Some(queued) => queued.map_err(|error| RequestError::NotSent(error.to_string())),
            None => {
                Err(RequestError::NotSent("the server does not read its connection".to_owned()))
            }
        }
    }

    /// Says so if there is no connection now.
    pub(crate) fn outage(&self) -> Option<String> {
        let is_down = self.client.connection_state() != State::Connected;
        is_down.then(|| match &*self.state.reconnect_error.lock() {
            Some(error) => format!("there is no connection: {error}"),
            None => "there is no connection".to_owned(),
        })
    }

    pub(crate) fn denials(&self) -> watch::Receiver<Denials> {
        self.state.denials.subscribe()
    }

    /// True if one of the last violations of permissions, however old, is about such a subject.
    pub(crate) fn has_denied(&self, is_meant: impl Fn(&str) -> bool) -> bool {
        self.state.denials.borrow().has_named_any(is_meant)
    }

    /// Forgets the last violation of permissions if it is about `subject`.
    pub(crate) fn forget_denial_of(&self, subject: &str) {
        self.state
            .denials
            .send_if_modified(|denials| denials.names(subject) && denials.last.take().is_some());
    }

    /// Converts the error of a request. The result is `Unusable` if the server has recently denied a subject.
    pub(crate) fn failure(&self, error: &RequestError) -> StoreError {
        let servers = &self.state.servers;
        match self.denial() {
            Some(denial) => StoreError::Unusable(denial),
            None => StoreError::Unavailable(format!("cannot reach NATS at {servers} ({error})")),
        }
    }

    /// Describes the last violation of permissions, if it is recent.
    pub(crate) fn denial(&self) -> Option<String> {
        let denials = self.state.denials.borrow();
        let text = denials.recent()?;
        Some(format!(
            "NATS at {} denies a subject ({text}): let the user publish and subscribe to catga.> and _INBOX.>, and \
             publish to $JS.API.> and $JS.FC.>",
            self.state.servers
        ))
    }
}

/// Reconnects after each denied subscription. The server does not restore a subscription when its permission returns,
/// and the client subscribes again only on a new connection.
async fn resubscribe(client: Client, mut denied: watch::Receiver<()>) {
    while denied.changed().await.is_ok() {
        for denials in 0..=u32::MAX {
            sleep(RESUBSCRIBE.longest(denials)).await;
            denied.mark_unchanged();
            if client.force_reconnect().await.is_err() {
                return;
            }
            let Ok(Ok(())) = timeout(DENIAL_KEPT, denied.changed()).await else { break };
        }
    }
}

impl LinkState {
    fn observe(&self, client: &str, event: Event) {
        let servers = &self.servers;
        match event {
            Event::Disconnected => {
                tracing::warn!(%servers, client, "lost the connection to NATS; reconnecting");
                self.requests.abandon();
                self.denials.send_modify(|denials| {
                    (denials.subscription, denials.pinged) = Default::default()
                });
                self.losses.send_replace(());
            }
            Event::Connected => {
                tracing::info!(%servers, client, "connected to NATS");
                *self.reconnect_error.lock() = None;
            }
            Event::ClientError(ClientError::Other(error)) => {
                *self.reconnect_error.lock() = Some(error)
            }
            Event::ServerError(ServerError::Other(error)) => {
                tracing::warn!(%servers, client, error, "NATS reports an error");
                if is_of_subscription(&error) {
                    self.denials.send_modify(|denials| {
                        _ = denials.subscription.get_or_insert(error.clone())
                    });
                    self.denied_subscriptions.send_replace(());
                }
                if error.starts_with("Permissions Violation") {
                    let mut is_burst = false;
                    self.denials.send_modify(|denials| is_burst = denials.add(error));
                    if is_burst {
                        self.denied_subscriptions.send_replace(());
                    }
                }
            }
            _ => {}
        }
    }
}

impl PendingRequest {
    /// Waits `within` for the response.
    pub(crate) async fn wait(
        self,
        thread: &IoThread,
        within: Duration,
    ) -> Result<Message, RequestError> {
        let response = thread.timeout(within, self.response()).await;
        match response.ok_or(RequestError::TimedOut(within))? {
            None => Err(RequestError::Disconnected),
            Some(response) if response.status == Some(StatusCode::NO_RESPONDERS) => {
                Err(RequestError::NoResponders)
            }
            Some(response) => Ok(response),
        }
    }
}

impl fmt::Display for RequestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotSent(reason) => f.write_str(reason),
            Self::NoResponders => f.write_str("no responders"),
            Self::Disconnected => f.write_str("the connection was lost"),
            Self::TimedOut(waited) => write!(f, "no answer within {waited:?}"),
        }
    }
}
