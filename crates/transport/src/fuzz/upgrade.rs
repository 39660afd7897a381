use catga_fuzz::{Choices, allocated};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::handshake::HandshakeError;
use crate::upgrade::upgrade;

const ACCEPTED: &str =
    "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: catga/1\r\n\r\n";

/// The length limit for the response head.
const HEAD_MAX: usize = 8 << 10;

/// Sends `response` in portions of `length`. Returns the bytes after its head.
async fn run_upgrade(response: &[u8], length: usize) -> Result<Vec<u8>, HandshakeError> {
    let (mut here, mut there) = tokio::io::duplex(32 << 10);
    let server = async move {
        let mut request = [0; 256];
        let read = there.read(&mut request).await.expect("a request");
        assert!(request[..read].ends_with(b"\r\n\r\n"));
        for portion in response.chunks(length) {
            there.write_all(portion).await.expect("buffer space");
            tokio::task::yield_now().await;
        }
    };
    let client = async {
        let mut rest = upgrade(&mut here, "node2:5001").await?.to_vec();
        here.read_to_end(&mut rest).await.expect("a closed stream");
        Ok(rest)
    };
    tokio::join!(client, server).0
}

#[test]
fn only_a_valid_response_completes_the_upgrade() {
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    catga_fuzz::target!(2_000, 2048, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let length = 1 + choices.below(400);
        let mut response = match choices.byte() % 4 {
            0 => Vec::new(),
            1 => [ACCEPTED.as_bytes(), b"\xcaTGA"].concat(),
            2 => ACCEPTED.replace("101 Switching Protocols", "404 Not Found").into_bytes(),
            // A head without an end.
            _ => [&ACCEPTED.as_bytes()[..34], &vec![b'a'; choices.below(2 * HEAD_MAX)]].concat(),
        };
        choices.change(&mut response);
        response.extend_from_slice(choices.rest());
        let (result, took) = allocated(|| runtime.block_on(run_upgrade(&response, 1 << 20)));
        // The in-memory stream and the bytes after the head are included.
        assert!(took.largest <= 64 << 10, "{took:?}");
        assert_eq!(
            result,
            runtime.block_on(run_upgrade(&response, length)),
            "in portions of {length}"
        );
        match result {
            Ok(rest) => {
                let (head, sent) = response.split_at(response.len() - rest.len());
                assert_eq!(rest, sent);
                let head = String::from_utf8_lossy(head).to_ascii_lowercase();
                assert!(head.trim_start().starts_with("http/1."), "{head:?}");
                assert!(head.contains(" 101") && head.contains("upgrade:"), "{head:?}");
                assert!(head.len() <= HEAD_MAX && head.ends_with('\n'), "{head:?}");
            }
            Err(HandshakeError::Rejected(why)) => assert!(!why.is_empty()),
            Err(HandshakeError::Failed(why)) => assert!(why.contains("upgrade"), "{why}"),
            Err(HandshakeError::ShuttingDown) => {
                panic!("an HTTP response cannot announce a shutdown")
            }
        }
    });
}
