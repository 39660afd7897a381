use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::time::{Instant, Sleep, sleep_until};

use super::sim_network::{SimNetwork, WeakNetwork};

/// The task that processes the events of a network when they are due. It ends with the network.
pub(super) struct EventLoop {
    network: WeakNetwork,
    sleep: Pin<Box<Sleep>>,
}

impl EventLoop {
    pub(super) fn new(network: &SimNetwork) -> Self {
        let sleep = Box::pin(sleep_until(Instant::now()));
        Self { network: network.downgrade(), sleep }
    }
}

impl Future for EventLoop {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            let Some(network) = self.network.upgrade() else {
                return Poll::Ready(());
            };
            let Some(due) = network.with(|net| net.run_due(cx.waker())) else {
                return Poll::Pending;
            };
            self.sleep.as_mut().reset(due);
            ready!(self.sleep.as_mut().poll(cx));
        }
    }
}
