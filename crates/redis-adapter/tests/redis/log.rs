use std::sync::Arc;

use catga_redis_adapter::Redis;
use catga_servers::Redis as Server;
use catga_tape::Store;
pub(crate) use catga_tape::conformance::{assert_unusable, record};
use catga_virtual_host::Wait;

/// Starts a server with these settings.
pub(crate) fn server(settings: &[&str]) -> Server {
    Server::start(settings).expect("a server")
}

/// The store of the application `orders`, as another node opens it.
pub(crate) fn store(address: &str) -> Arc<dyn Store> {
    Redis::new(address).store("orders").expect("a valid address")
}

/// Runs a command beside the log.
pub(crate) fn execute(server: &Server, command: &str) {
    let mut words = command.split(' ');
    let connection = redis::Client::open(server.url()).and_then(|client| client.get_connection());
    let mut command = redis::cmd(words.next().expect("a command"));
    command.arg(Vec::from_iter(words)).exec(&mut connection.expect("connected")).expect("executed");
}

pub(crate) const WAIT: Wait = Wait::secs(30);
