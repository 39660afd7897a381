use catga_client::{Client, Error};
use catga_servers::Tinyproxy;

use crate::fixture::{closed_port, connector, post, proxies, server};

#[tokio::test]
async fn a_proxy_forwards_plain_requests_and_its_failures_name_its_variable() {
    let (proxy, (closed, _socket)) = (Tinyproxy::start().expect("a proxy"), closed_port());
    // The same server, by an address that is not of loopback.
    let (address, url) = (proxy.address(), server().await.replace("127.0.0.1", "0.0.0.0"));
    let through = async |proxy: &str| {
        post(&Client::new(connector().proxies(proxies(&[("HTTP_PROXY", proxy)]))), &url).await
    };
    let text = through(&format!("http://ann:s%65cret@{address}")).await.expect("a response");
    assert!(text.starts_with("200 POST") && text.contains("tinyproxy"), "{text}");
    for (proxy, cause) in [
        (&*closed.replace("//", "//ann:secret@"), "of HTTP_PROXY: Connection refused"),
        ("socks5://ann:secret@localhost", "HTTP_PROXY must be the URL of an HTTP proxy"),
        ("http://ann:a@secret@localhost", "percent-encoded"),
    ] {
        let Err(Error::NotSent(why)) = through(proxy).await else { panic!("{proxy} is used") };
        assert!(why.contains(cause) && !why.contains("secret"), "{why}");
    }
}
