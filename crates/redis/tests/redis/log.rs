use std::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;
use catga_redis::Redis;
use catga_servers::Redis as Server;
use catga_tape::{Store, StoreError};
use catga_testkit::Wait;

/// Starts a server with these settings.
pub(crate) fn server(settings: &[&str]) -> Server {
    Server::start(settings).expect("a server")
}

/// The store of the application `orders`, as another node opens it.
pub(crate) fn store(address: &str) -> Arc<dyn Store> {
    Redis::new(address).store("orders").expect("a valid address")
}

pub(crate) fn record(place: u64) -> Bytes {
    format!("record {place}").into()
}

/// Runs a command beside the log.
pub(crate) fn execute(server: &Server, command: &str) {
    let mut words = command.split(' ');
    let connection = redis::Client::open(server.url()).and_then(|client| client.get_connection());
    let mut command = redis::cmd(words.next().expect("a command"));
    command.arg(Vec::from_iter(words)).exec(&mut connection.expect("connected")).expect("executed");
}

#[track_caller]
pub(crate) fn assert_unusable<T: Debug>(result: Result<T, StoreError>, expected: &str) -> String {
    match result {
        Err(StoreError::Unusable(why)) if why.contains(expected) && !why.contains("secret") => why,
        result => panic!("expected `{expected}`: {result:?}"),
    }
}

pub(crate) const WAIT: Wait = Wait::secs(30);
