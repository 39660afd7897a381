//! Serves a node for the binary `catga`.

use catga::http::{AdminToken, Server};
use catga::{Node, Routes};
use catga_testkit::Wait;

pub(crate) const TOKEN: &str = "0123456789abcdef";

pub(crate) const WAIT: Wait = Wait::secs(40).every_ms(50);

/// Serves `routes` and those for operators until the test ends. Returns the URL.
pub(crate) async fn serve(node: &Node, routes: Routes) -> &str {
    let server = Server::new(node.clone(), routes)
        .listen(([127, 0, 0, 1], 0).into())
        .admin(AdminToken::new(TOKEN).expect("a token"))
        .drain_on(std::future::pending());
    tokio::spawn(server.run());
    wait_until_serving(node).await
}

pub(crate) async fn wait_until_serving(node: &Node) -> &str {
    WAIT.until("serving", || node.endpoint().is_some()).await;
    node.endpoint().expect("it serves")
}
