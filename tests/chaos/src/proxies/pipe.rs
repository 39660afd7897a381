use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::watch;

use super::{Link, LinkStates};

const BYTES: usize = 16 << 10;
/// Size and interval of the pieces on a slow link.
const DRIBBLE: (usize, Duration) = (512, Duration::from_millis(5));

/// Copies bytes in both directions between `from` and `to` until one side closes or the link is
/// reset.
pub(super) async fn pipe(
    dialed: TcpStream,
    reached: TcpStream,
    (from, to): (usize, usize),
    mut seen: watch::Receiver<LinkStates>,
) {
    // Nagle's algorithm would look like a slow network.
    let _ = (dialed.set_nodelay(true), reached.set_nodelay(true));
    let resets = seen.borrow().resets((from, to));
    let (dialed_read, dialed_write) = dialed.into_split();
    let (reached_read, reached_write) = reached.into_split();
    let there = copy_one_way(dialed_read, reached_write, (from, to), seen.clone());
    let back = copy_one_way(reached_read, dialed_write, (to, from), seen.clone());
    tokio::select! {
        () = async { tokio::join!(there, back); } => {}
        // Dropping a connection with unread bytes resets it.
        _ = seen.wait_for(|states| states.resets((from, to)) != resets) => {}
    }
}

/// Copies bytes in one direction.
async fn copy_one_way(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    link: (usize, usize),
    mut seen: watch::Receiver<LinkStates>,
) {
    let mut bytes = vec![0; BYTES];
    loop {
        let Ok(count) = from.read(&mut bytes).await else { return };
        // A cut link also holds back the end of a connection.
        if seen.wait_for(|states| states.link(link) != Link::Cut).await.is_err() {
            return;
        }
        if count == 0 {
            let _ = to.shutdown().await;
            return;
        }
        let now = seen.borrow().link(link);
        let (piece, pause) = match now {
            Link::Delayed(late) => {
                tokio::time::sleep(late).await;
                (BYTES, Duration::ZERO)
            }
            Link::Throttled => DRIBBLE,
            Link::Healthy | Link::Cut => (BYTES, Duration::ZERO),
        };
        for piece in bytes[..count].chunks(piece) {
            if to.write_all(piece).await.is_err() {
                return;
            }
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
        }
    }
}
