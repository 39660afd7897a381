use std::net::SocketAddr;

use catga_host::{Accept, BoxFuture, TokioHost};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::{Mutex, mpsc};

use super::*;

const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nhost: x\r\n\r\n";

/// Fails with `errors`, the last one first, and then accepts `streams`.
struct FlakyListener {
    errors: Mutex<Vec<io::Error>>,
    streams: Mutex<mpsc::Receiver<DuplexStream>>,
}

pub(crate) fn flaky_listener(errors: Vec<io::Error>) -> (Listener, mpsc::Sender<DuplexStream>) {
    let (send, streams) = mpsc::channel(8);
    let errors = Mutex::new(errors);
    let streams = Mutex::new(streams);
    (Listener::new(FlakyListener { errors, streams }), send)
}

pub(crate) fn too_many_open_files() -> io::Error {
    io::Error::other("too many open files")
}

/// Both ends of a connection on which the client has sent a request.
pub(crate) async fn connection_with_request() -> (DuplexStream, DuplexStream) {
    let (mut client, server) = tokio::io::duplex(1024);
    client.write_all(REQUEST).await.expect("the buffer has room");
    (client, server)
}

/// Connections whose server answers `hello`.
pub(crate) fn connections() -> Connections {
    connections_with(ClientLimits {
        header_wait: Some(Duration::from_secs(3600)),
        ..ClientLimits::default()
    })
}

fn connections_with(limits: ClientLimits) -> Connections {
    let app = Router::new().route("/", axum::routing::get(async || "hello"));
    Connections::new(Arc::new(TokioHost::current()), app.clone(), app, limits)
}

/// What the client receives until its connection closes.
pub(crate) async fn read_to_end(mut client: DuplexStream) -> String {
    let mut answer = String::new();
    client.read_to_string(&mut answer).await.expect("the connection closes in order");
    answer
}

impl Accept for FlakyListener {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Connection, SocketAddr)>> {
        Box::pin(async {
            if let Some(error) = self.errors.lock().await.pop() {
                return Err(error);
            }
            match self.streams.lock().await.recv().await {
                Some(stream) => Ok((Connection::new(stream), ([127, 0, 0, 1], 1).into())),
                None => std::future::pending().await,
            }
        })
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(([127, 0, 0, 1], 1).into())
    }
}

#[tokio::test(start_paused = true)]
async fn accepting_survives_errors_and_draining_closes_idle_connections() {
    let (listener, send) =
        flaky_listener(vec![too_many_open_files(), io::ErrorKind::ConnectionReset.into()]);
    let connections = connections();
    let (mut client, server) = connection_with_request().await;
    send.send(server).await.expect("the listener is open");
    let response = async {
        let mut answer = [0; 15];
        client.read_exact(&mut answer).await.expect("it answers");
        assert_eq!(&answer, b"HTTP/1.1 200 OK");
    };
    tokio::select! {
        () = connections.accept_from(&listener) => {}
        () = response => {}
    }
    connections.drain().await;
    assert!(read_to_end(client).await.ends_with("hello"));
}

#[tokio::test(start_paused = true)]
async fn the_whole_backlog_is_accepted() {
    let (listener, send) = flaky_listener(Vec::new());
    let connections = connections();
    let mut clients = Vec::new();
    for _ in 0..3 {
        let (client, server) = connection_with_request().await;
        clients.push(client);
        let send = send.clone();
        // Runs only when this task yields.
        drop(tokio::spawn(async move { send.send(server).await }));
    }
    connections.accept_pending(&listener).await;
    // Returns at once if the backlog is empty.
    connections.accept_pending(&listener).await;
    drop(listener);
    connections.drain().await;
    for client in clients {
        assert!(read_to_end(client).await.ends_with("hello"));
    }
}

/// Serves one megabyte on one connection, which `client` reads. Returns how long the connection was open.
async fn serve_megabyte(client: impl AsyncFnOnce(DuplexStream)) -> Duration {
    let app = Router::new().route("/", axum::routing::get(async || vec![7; 1 << 20]));
    let host = Arc::new(TokioHost::current());
    let connections = Connections::new(host.clone(), app.clone(), app, ClientLimits::default());
    let (mut stream, server) = tokio::io::duplex(1024);
    stream.write_all(REQUEST).await.expect("it takes bytes");
    let began = host.now();
    connections.serve(Connection::new(server), ([127, 0, 0, 1], 1).into());
    client(stream).await;
    connections.drain().await;
    host.now() - began
}

#[tokio::test(start_paused = true)]
async fn a_client_that_reads_nothing_is_disconnected_and_a_slow_one_is_not() {
    let mut kept = None;
    let took = serve_megabyte(async |stream| kept = Some(stream)).await;
    assert_eq!(took.as_secs(), ClientLimits::default().answer_wait.as_secs(), "{took:?}");
    drop(kept);
    let took = serve_megabyte(async |mut stream| {
        let mut got = 0;
        while got < 1 << 20 {
            tokio::time::sleep(ClientLimits::default().answer_wait / 2).await;
            let mut bytes = vec![0; 1 << 16];
            let mut read = 0;
            while read < bytes.len() && got < 1 << 20 {
                let count = stream.read(&mut bytes).await.expect("it goes on");
                assert_ne!(count, 0, "it ended after {got} bytes");
                read += count;
                got += count;
            }
        }
    });
    assert!(took.await > ClientLimits::default().answer_wait * 5);
}

/// Lets all other tasks of the test's one thread run.
async fn settle() {
    for _ in 0..20 {
        tokio::task::yield_now().await;
    }
}

/// Sends a request and reads the response.
async fn ask(client: &mut DuplexStream) {
    client.write_all(REQUEST).await.expect("it takes bytes");
    let mut answer = Vec::new();
    while !answer.ends_with(b"hello") {
        assert_ne!(client.read_buf(&mut answer).await.expect("it answers"), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_connection_is_kept_longer_than_load_balancers_keep_theirs() {
    let connections = connections_with(ClientLimits::default());
    let (mut client, server) = tokio::io::duplex(1024);
    connections.serve(Connection::new(server), ([127, 0, 0, 1], 1).into());
    for _ in 0..2 {
        tokio::time::sleep(Duration::from_secs(70)).await;
        ask(&mut client).await;
    }
    let begun = tokio::time::Instant::now();
    assert_eq!(read_to_end(client).await, "");
    assert_eq!(begun.elapsed().as_secs(), 75);
}

#[tokio::test(start_paused = true)]
async fn a_request_whose_head_is_incomplete_when_draining_begins_is_answered() {
    let connections = connections();
    let (mut client, server) = tokio::io::duplex(1024);
    connections.serve(Connection::new(server), ([127, 0, 0, 1], 1).into());
    ask(&mut client).await;
    let (begin, rest) = REQUEST.split_at(10);
    client.write_all(begin).await.expect("it takes bytes");
    settle().await;
    let response = async {
        settle().await;
        client.write_all(rest).await.expect("the connection is still open");
        read_to_end(client).await
    };
    let (response, ()) = tokio::join!(response, connections.drain());
    assert!(response.starts_with("HTTP/1.1 200 OK") && response.ends_with("hello"), "{response:?}");
}
