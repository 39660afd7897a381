//! Repeats a request at the nodes of a cluster until its outcome is known.

use std::hash::{BuildHasher, RandomState};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use catga_host::Backoff;
use catga_operator_api::problem::ProblemSummary;
use hyper::Method;
use tokio::time::{sleep, timeout};

use super::{Answer, Call, Client, RequestError};

/// The result of [`Client::send_until_answered`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Answered {
    /// The last response: a reply, a rejection, or a fault that must not be retried.
    pub answer: Answer,
    /// The server that sent it.
    pub server: SocketAddr,
    /// When the last attempt was sent.
    pub sent: Instant,
    /// The number of earlier attempts.
    pub retries: u32,
    /// How many of those were sent and got no response.
    pub lost: u32,
}

impl Client {
    /// Sends `call` until a node answers it, for at most `within`. It waits by `backoff` between attempts, and leaves a
    /// server that has failed for the next one. It also waits for the answer of a saga that has a key.
    ///
    /// An attempt that may have run is repeated only if the call is a GET or [has a key](Call::keyed), which a handler
    /// with a transaction executes once. A fault that the node does not call `retryable` is returned as the answer.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # use catga::host::Backoff;
    /// # use catga_cli::client::{Call, Client, RequestError};
    /// # async fn example(mut client: Client) -> Result<(), RequestError> {
    /// let order = Call::post("/orders", &serde_json::json!({ "sku": "tea" })).keyed("cart-17");
    /// let backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));
    /// let answered = client.send_until_answered(&order, Duration::from_secs(60), backoff).await?;
    /// assert!(answered.answer.status.is_success());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// When the time has passed, the request is invalid, or a command without a key got no response.
    ///
    /// # Cancel safety
    /// As for [`send`](Self::send).
    pub async fn send_until_answered(
        &mut self,
        call: &Call,
        within: Duration,
        backoff: Backoff,
    ) -> Result<Answered, RequestError> {
        let mut last = "the first attempt got no response".to_owned();
        let attempts = async {
            let mut retries = 0;
            let mut lost = 0;
            loop {
                let server = self.server();
                let sent = Instant::now();
                last = match self.send(call).await {
                    Ok(answer) if !is_retried(call, &answer) => {
                        return Ok(Answered { answer, server, sent, retries, lost });
                    }
                    Ok(answer) => {
                        format!("{} {}", answer.status, String::from_utf8_lossy(&answer.body))
                    }
                    Err(error @ RequestError::NotConnected(_)) => error.to_string(),
                    Err(error @ RequestError::InvalidRequest(_)) => return Err(error),
                    Err(error) if !is_repeatable(call) => return Err(error),
                    Err(error) => {
                        lost += 1;
                        error.to_string()
                    }
                };
                sleep(backoff.delay(retries, RandomState::new().hash_one(retries))).await;
                retries = retries.saturating_add(1);
            }
        };
        let answered = timeout(within, attempts).await;
        answered.unwrap_or(Err(RequestError::Unanswered(within, last)))
    }
}

fn is_repeatable(call: &Call) -> bool {
    let is_key = |(name, value): &(&str, String)| {
        name.eq_ignore_ascii_case("idempotency-key") && !value.trim().is_empty()
    };
    call.method == Method::GET || call.headers.iter().any(is_key)
}

fn is_retried(call: &Call, answer: &Answer) -> bool {
    let body = || answer.json::<ProblemSummary>().unwrap_or_default();
    match answer.status.as_u16() {
        202 => is_repeatable(call) && body().code.as_deref() == Some("saga-running"),
        504 if call.method == Method::GET => true,
        // A response without `retryable` is from a proxy, which may have passed the request on.
        429 | 502..=504 | 507 => body().retryable.unwrap_or(is_repeatable(call)),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    const BACKOFF: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(2));
    /// The server closes the connection without a response.
    const LOST: (u16, &str) = (0, "");
    const BUSY: (u16, &str) = (503, r#"{"retryable":true}"#);

    /// Sends `call` to a server that responds with `first`, and from then on with `then`.
    async fn send(
        call: &Call,
        [first, then]: [(u16, &str); 2],
        within: Duration,
    ) -> Result<Answered, RequestError> {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let mut client = Client::new(vec![listener.local_addr().expect("an address")]);
        let serve = async {
            for (status, body) in [first].into_iter().chain(std::iter::repeat(then)) {
                let mut lines = BufReader::new(listener.accept().await?.0).lines();
                while lines.next_line().await?.is_some_and(|line| !line.is_empty()) {}
                if status != LOST.0 {
                    let response =
                        format!("HTTP/1.1 {status} -\r\nconnection: close\r\n\r\n{body}");
                    lines.get_mut().write_all(response.as_bytes()).await?;
                }
            }
            std::io::Result::Ok(())
        };
        tokio::select! {
            answered = client.send_until_answered(call, within, BACKOFF) => answered,
            ended = serve => panic!("{ended:?}"),
        }
    }

    #[tokio::test]
    async fn an_attempt_is_repeated_only_if_that_is_safe_and_may_help() {
        let get = Call::get("/");
        let unkeyed = Call::delete("/");
        let keyed = unkeyed.clone().keyed("k");
        let blank = unkeyed.clone().keyed("");
        let expired = r#"{"retryable":false}"#;
        let running = r#"{"code":"saga-running"}"#;
        // The status, the retries and the lost attempts.
        for (call, first, expected) in [
            (&keyed, LOST, Some((200, 1, 1))),
            (&get, LOST, Some((200, 1, 1))),
            (&unkeyed, LOST, None),
            (&blank, LOST, None),
            (&unkeyed, BUSY, Some((200, 1, 0))),
            (&keyed, (503, "of a proxy"), Some((200, 1, 0))),
            (&unkeyed, (503, "of a proxy"), Some((503, 0, 0))),
            (&keyed, (504, expired), Some((504, 0, 0))),
            (&keyed, (409, ""), Some((409, 0, 0))),
            (&keyed, (202, running), Some((200, 1, 0))),
            (&unkeyed, (202, running), Some((202, 0, 0))),
            (&keyed, (202, ""), Some((202, 0, 0))),
            (&Call::get("/a b"), BUSY, None),
        ] {
            let answered = send(call, [first, (200, "")], Duration::MAX).await.ok();
            let found = answered.map(|it| (it.answer.status.as_u16(), it.retries, it.lost));
            assert_eq!(found, expected, "{call:?} after {first:?}");
        }
    }

    #[tokio::test]
    async fn retries_end_at_the_deadline() {
        let ended = send(&Call::get("/"), [BUSY; 2], Duration::from_millis(20)).await;
        assert!(matches!(ended, Err(RequestError::Unanswered(..))), "{ended:?}");
    }
}
