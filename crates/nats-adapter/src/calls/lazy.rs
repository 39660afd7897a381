//! Opens a connection for its first user. After that, the client library reconnects.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use catga_host::BoxFuture;
use futures_util::FutureExt;
use futures_util::future::Shared;
use parking_lot::Mutex;

use crate::connection::Role;
use crate::{NatsConnection, NatsOptions};

/// How long a failure is given to further users, so that many calls do not make as many attempts.
const FAILURE_KEPT: Duration = Duration::from_millis(100);

/// So a burst of large answers may take the time of a usual deadline.
const PING_INTERVAL: Duration = Duration::from_secs(3);

type Attempt = Shared<BoxFuture<'static, Result<NatsConnection, (Instant, String)>>>;

#[derive(Default)]
pub(super) struct LazyConnection {
    open: OnceLock<NatsConnection>,
    /// The latest attempt. It continues when its users give up, since it may take longer than all their deadlines.
    attempt: Mutex<Option<Attempt>>,
    failure: Mutex<Option<String>>,
}

impl LazyConnection {
    pub(super) fn get(&self) -> Option<&NatsConnection> {
        self.open.get()
    }

    /// The error of the last failed attempt.
    pub(super) fn failure(&self) -> Option<String> {
        self.failure.lock().clone()
    }

    /// Joins the attempt that is under way, or makes one.
    pub(super) async fn open(
        &self,
        options: &NatsOptions,
        inbox_prefix: String,
    ) -> Result<&NatsConnection, String> {
        match self.attempt(options, inbox_prefix).await {
            Ok(connection) => Ok(self.open.get_or_init(|| connection)),
            Err((_, why)) => Err(self.failure.lock().insert(why).clone()),
        }
    }

    fn attempt(&self, options: &NatsOptions, inbox_prefix: String) -> Attempt {
        let mut latest = self.attempt.lock();
        latest.take_if(
            |attempt| matches!(attempt.peek(), Some(Err((at, _))) if at.elapsed() >= FAILURE_KEPT),
        );
        let begin = || {
            let ping_interval = PING_INTERVAL;
            let role = Role { name: "catga calls", inbox_prefix, ping_interval, fails_over: true };
            let open = NatsConnection::open_as(options.clone(), role);
            open.map(|opened| opened.map_err(|error| (Instant::now(), error.to_string())))
                .boxed()
                .shared()
        };
        latest.get_or_insert_with(begin).clone()
    }
}
