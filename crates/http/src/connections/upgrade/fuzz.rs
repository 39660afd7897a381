use std::sync::{Arc, Mutex};
use std::time::Duration;

use catga_fuzz::Choices;
use catga_host::{Host, TokioHost};
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{Connection, router};

const REQUEST: &str =
    "GET /catga/peer HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: catga/1\r\n\r\n";

/// How long the client waits for a response, on a virtual clock.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Sends `request` in chunks of `length` bytes. Returns the response, and what the peer connection received
/// if there was one.
async fn send(request: Vec<u8>, length: usize) -> (Vec<u8>, Option<Vec<u8>>) {
    let host = Arc::new(TokioHost::current()) as Arc<dyn Host>;
    let received = Arc::<Mutex<Option<Vec<u8>>>>::default();
    let shared = Arc::clone(&received);
    let (closed, mut is_closed) = tokio::sync::watch::channel(false);
    let accept = move |mut connection: Connection| -> catga_host::BoxFuture<'static, ()> {
        *shared.lock().expect("not poisoned") = Some(Vec::new());
        let shared = Arc::clone(&shared);
        let closed = closed.clone();
        Box::pin(async move {
            let mut bytes = Vec::new();
            let _ = connection.read_to_end(&mut bytes).await;
            *shared.lock().expect("not poisoned") = Some(bytes);
            closed.send_replace(true);
        })
    };
    let (mut client, server) = tokio::io::duplex(8 << 10);
    let service = TowerToHyperService::new(router(&host, Arc::new(accept)));
    let serve = http1::Builder::new().serve_connection(TokioIo::new(server), service);
    let serve = serve.with_upgrades();
    let call = async {
        for chunk in request.chunks(length) {
            if client.write_all(chunk).await.is_err() {
                break;
            }
            tokio::task::yield_now().await;
        }
        // A client that disconnects before the response is not upgraded.
        let mut response = Vec::new();
        while !response.ends_with(b"\r\n\r\n") {
            let read = tokio::time::timeout(TIMEOUT, client.read_u8()).await;
            let Ok(Ok(byte)) = read else { break };
            response.push(byte);
        }
        let _ = client.shutdown().await;
        let _ = client.read_to_end(&mut response).await;
        response
    };
    let (_, response) = tokio::join!(serve, call);
    if received.lock().expect("not poisoned").is_some() {
        is_closed.wait_for(|closed| *closed).await.expect("the sender is alive");
    }
    let received = received.lock().expect("not poisoned").take();
    (response, received)
}

/// A peer connection receives unchanged what follows the request.
#[test]
fn only_an_upgrade_request_gets_a_peer_connection() {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build();
    let runtime = runtime.expect("a runtime");
    catga_fuzz::target!(3_000, 512, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let length = 1 + choices.below(200);
        let mut request = REQUEST.as_bytes().to_vec();
        if choices.byte() < 180 {
            choices.change(&mut request);
        }
        let is_unchanged = request == REQUEST.as_bytes();
        let body = choices.rest();
        request.extend_from_slice(body);
        let (response, received) = runtime.block_on(send(request.clone(), length));
        let response = String::from_utf8_lossy(&response);
        match received {
            Some(received) => {
                assert!(response.starts_with("HTTP/1.1 101 "), "{response}");
                assert!(request.ends_with(&received), "the peer connection gets what was sent");
                let (head, _) = request.split_at(request.len() - received.len());
                let head = String::from_utf8_lossy(head).to_ascii_lowercase();
                assert!(head.contains("catga/1") && head.contains("upgrade"), "{head}");
                assert!(!is_unchanged || received == body);
            }
            None => {
                assert!(!is_unchanged && !response.contains("HTTP/1.1 101 "), "{response}");
                // An incomplete request has no response.
                let status = response.get(9..12).unwrap_or("400");
                let expected = ["400", "404", "405", "426", "431", "505"];
                assert!(expected.contains(&status), "{response}");
            }
        }
    });
}
