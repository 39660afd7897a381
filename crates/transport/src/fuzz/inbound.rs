use catga_fuzz::Choices;
use catga_host::{Connection, Host};
use tokio::io::AsyncWriteExt;
use tokio::runtime::Builder;

use super::frames::{encode, sent, write_checksums};
use crate::connection::FramedStream;
use crate::frame::FrameType;
use crate::handshake::handshake;
use crate::secret::ConnectionSide;
use crate::tests::{Node, TestNetwork, context, ms, options};

/// An authenticated peer sends requests, some of them corrupted. Each request reaches the handler at most once
/// and unchanged, and the node continues.
#[test]
fn the_handler_receives_only_requests_that_the_peer_sent() {
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
    let runtime = runtime.expect("a runtime");
    let _within = runtime.enter();
    catga_fuzz::target!(800, 1024, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let (corrupts, fixes_crc) = (choices.flip(), choices.flip());
        let portion = 1 + choices.below(400);
        let changes = choices.bytes(32);
        let (batch, expected) = sent(&mut choices, &[FrameType::Request]);
        let mut bytes = encode(batch);
        if corrupts {
            Choices::new(changes).change(&mut bytes);
            if fixes_crc {
                write_checksums(&mut bytes);
            }
        }
        let handled = runtime.block_on(async {
            let node = Node::with(&TestNetwork::default(), options(1));
            let (here, there) = tokio::io::duplex(16 << 10);
            let accept = node.transport.accept(Connection::new(there));
            let peer = async {
                let mut framed = FramedStream::over(here);
                let context = context(options(2));
                handshake(&context, &mut framed, ConnectionSide::Dialler)
                    .await
                    .expect("a valid peer");
                for portion in bytes.chunks(portion) {
                    if framed.writer.write_all(portion).await.is_err() {
                        break;
                    }
                }
                // Shorter than the timeout of the keepalive.
                node.host.sleep(ms(20)).await;
            };
            tokio::join!(accept, peer);
            let handled = node.handler.requests();
            node.kill().await;
            handled
        });
        let mut left: Vec<_> =
            expected.into_iter().map(|message| (message.topic, message.payload)).collect();
        let sent = left.len();
        if !corrupts || !fixes_crc {
            for request in &handled {
                let index = left.iter().position(|sent| sent == request);
                left.remove(index.unwrap_or_else(|| panic!("{request:?} was not sent")));
            }
        }
        assert!(corrupts || handled.len() == sent, "{} of {sent} arrived", handled.len());
    });
}
