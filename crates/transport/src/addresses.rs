use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use catga_host::{AbortOnDrop, Connection, Host, timeout};
use catga_journal::failpoints::Failpoint;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::Address;
use crate::connect_error::ConnectError;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The Connection Attempt Delay of RFC 8305, section 5: the next address is tried concurrently after it.
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Limits the addresses of one name.
const ADDRESSES_MAX: usize = 16;

/// A resolver spends 30 s on a name when three name servers do not respond: two rounds of 5 s each
/// (resolv.conf(5)).
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(60);

/// A lookup that takes longer has waited for a name server that does not respond.
const SLOW_LOOKUP: Duration = Duration::from_secs(1);

/// The pause between lookups: `REFRESH_PAUSE` if the name has known addresses, `RETRY_PAUSE` if not.
const REFRESH_PAUSE: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Resolves the name of a peer, and connects to its addresses.
///
/// Lookups run in the background, because they may take much longer than a connection attempt. An attempt uses the
/// known addresses, starting with the last working address, and waits for a lookup only if none is known.
pub(crate) struct PeerAddresses {
    name: Address,
    host: Arc<dyn Host>,
    state: Arc<watch::Sender<Resolution>>,
    lookup: Mutex<Option<AbortOnDrop>>,
}

/// A new connection and the resolved address of the peer.
#[derive(Debug)]
pub(crate) struct ResolvedConnection {
    pub(crate) stream: Connection,
    pub(crate) address: Arc<str>,
}

/// The addresses of a name.
#[derive(Debug, Default)]
struct Resolution {
    /// The result of the last lookup that found an address.
    found: Vec<Arc<str>>,
    /// The address of the last successful handshake.
    proven: Option<Arc<str>>,
    is_running: bool,
    /// The earliest time of the next lookup.
    next: Duration,
    /// The problem of the last lookup. It is logged once.
    problem: Option<String>,
}

impl PeerAddresses {
    /// Takes a `name` of the form `host:port`. The first connection attempt resolves it.
    pub(crate) fn new(host: &Arc<dyn Host>, name: Address) -> Self {
        let state = Arc::new(watch::Sender::new(Resolution::default()));
        Self { name, host: Arc::clone(host), state, lookup: Mutex::default() }
    }

    /// Connects to the first address that accepts. An address that does not respond delays the others only
    /// by [`ATTEMPT_DELAY`].
    ///
    /// # Errors
    /// The error of the first address tried, which is the last working address.
    ///
    /// # Cancel safety
    /// Dropping the future drops the connections. The lookup continues.
    pub(crate) async fn connect(&self) -> Result<ResolvedConnection, ConnectError> {
        if Failpoint::LookupInConnect.is_active() {
            let (address, connected) = self.connect_to(Arc::clone(&self.name)).await;
            return connected.map(|stream| ResolvedConnection { stream, address });
        }
        self.refresh();
        let mut state = self.state.subscribe();
        let mut tried = Vec::<Arc<str>>::new();
        let mut connecting = FuturesUnordered::new();
        let mut first_error = None;
        let mut delay = self.host.sleep(Duration::ZERO);
        let mut is_next_due = true;
        loop {
            let (next, is_resolving) = {
                let state = state.borrow_and_update();
                let next = state.in_order().find(|address| !tried.contains(address)).cloned();
                (next, state.is_running)
            };
            if let Some(address) = next
                && (is_next_due || connecting.is_empty())
            {
                tried.push(Arc::clone(&address));
                connecting.push(self.connect_to(address));
                delay = self.host.sleep(ATTEMPT_DELAY);
                is_next_due = false;
            } else if connecting.is_empty() && (!tried.is_empty() || !is_resolving) {
                // Waiting for the lookup would delay the report that the peer has crashed.
                return Err(first_error.unwrap_or(ConnectError::Failed));
            }
            tokio::select! {
                biased;
                Some((address, connected)) = connecting.next() => match connected {
                    Ok(stream) => return Ok(ResolvedConnection { stream, address }),
                    Err(error) if tried.first() == Some(&address) => first_error = Some(error),
                    Err(_) => {}
                },
                // Never an error: the sender is in `self`.
                _ = state.changed() => {}
                () = &mut delay, if !is_next_due => is_next_due = true,
            }
        }
    }

    async fn connect_to(&self, address: Arc<str>) -> (Arc<str>, Result<Connection, ConnectError>) {
        let connect = self.host.connect(&address);
        let connected = match timeout(&*self.host, CONNECT_TIMEOUT, connect).await {
            Ok(Ok(stream)) => Ok(stream),
            Ok(Err(error)) => {
                tracing::debug!(name = %self.name, %address, %error, "cannot connect to a peer");
                Err(ConnectError::Failed)
            }
            Err(_) => Err(ConnectError::TimedOut),
        };
        (address, connected)
    }

    /// Tries `address` first from now on, because a handshake succeeded there.
    pub(crate) fn prefer(&self, address: &Arc<str>) {
        self.state.send_modify(|state| state.proven = Some(Arc::clone(address)));
    }

    /// Tries `at` last from now on, because it accepts connections but the handshake fails.
    pub(crate) fn demote(&self, at: &Arc<str>) {
        self.state.send_modify(|state| {
            state.proven.take_if(|proven| proven == at);
            state.found.sort_by_key(|address| address == at);
        });
    }

    /// Completes when the name no longer resolves to `at`, the connected address. Never completes if the peer's
    /// `advertised` address equals the name: the connection then leads to the right peer, regardless of DNS.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect.
    pub(crate) async fn moved_from(&self, at: &Arc<str>, advertised: &Address) {
        if self.is_literal() || *advertised == self.name {
            return std::future::pending().await;
        }
        let mut state = self.state.subscribe();
        loop {
            self.refresh();
            let has_moved = match state.wait_for(|state| !state.is_running).await {
                Ok(state) => !state.found.is_empty() && !state.found.contains(at),
                Err(_) => false,
            };
            if has_moved {
                return self.demote(at);
            }
            self.host.sleep(REFRESH_PAUSE).await;
        }
    }

    pub(crate) fn is_resolving(&self) -> bool {
        self.state.borrow().is_running
    }

    fn is_literal(&self) -> bool {
        self.name.parse::<SocketAddr>().is_ok()
    }

    /// Starts a lookup unless one is running or has just ended.
    fn refresh(&self) {
        let began = self.host.now();
        let is_due = self.state.send_if_modified(|state| {
            if self.is_literal() {
                state.found = vec![Arc::clone(&self.name)];
                return false;
            }
            let is_due = !state.is_running && began >= state.next;
            state.is_running |= is_due;
            is_due
        });
        if !is_due {
            return;
        }
        let host = Arc::clone(&self.host);
        let name = Arc::clone(&self.name);
        let state = Arc::clone(&self.state);
        let lookup = async move {
            let found = match timeout(&*host, LOOKUP_TIMEOUT, host.resolve(&name)).await {
                Ok(found) => found.map_err(|error| error.to_string()),
                Err(_) => Err(format!("no name server responded within {LOOKUP_TIMEOUT:?}")),
            };
            let now = host.now();
            state.send_modify(|state| state.update(&name, found, now, now - began));
        };
        let task = self.host.spawn("name lookup", Box::pin(lookup));
        *self.lookup.lock() = Some(AbortOnDrop(task));
    }
}

impl Resolution {
    fn in_order(&self) -> impl Iterator<Item = &Arc<str>> {
        let others = self.found.iter().filter(|address| Some(*address) != self.proven.as_ref());
        self.proven.iter().chain(others)
    }

    /// Stores the result of a lookup of `name`. The known addresses stay if it found none.
    fn update(
        &mut self,
        name: &Address,
        found: Result<Vec<String>, String>,
        now: Duration,
        took: Duration,
    ) {
        self.is_running = false;
        let problem = match found {
            Ok(found) if found.is_empty() => Some("the name has no address".to_owned()),
            Ok(found) => {
                self.found = found.into_iter().take(ADDRESSES_MAX).map(Into::into).collect();
                (took >= SLOW_LOOKUP).then(|| "a name server does not respond in time".to_owned())
            }
            Err(error) => Some(error),
        };
        self.next = now + if self.found.is_empty() { RETRY_PAUSE } else { REFRESH_PAUSE };
        if let Some(why) = &problem
            && problem != self.problem
            && !name.is_empty()
        {
            let known = self.found.len();
            tracing::warn!(
                address = %name, why, ?took, known,
                "resolving the name of a peer failed or was slow: check this machine's name servers"
            );
        }
        self.problem = problem;
    }
}
