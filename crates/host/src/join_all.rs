use std::future::poll_fn;
use std::task::Poll;

use crate::BoxFuture;

/// Runs `futures` concurrently, and returns their outputs in the same order.
///
/// Each wake polls all that are pending, so it suits a few, such as one for each peer. It compiles to a fraction of
/// its namesake in `futures`, which also has a queue for many.
#[doc(hidden)]
pub async fn join_all<T>(mut futures: Vec<BoxFuture<'_, T>>) -> Vec<T> {
    let mut outputs = Vec::new();
    outputs.resize_with(futures.len(), || None);
    poll_fn(|cx| {
        let mut all = Poll::Ready(());
        for (index, future) in futures.iter_mut().enumerate() {
            if outputs[index].is_none() {
                match future.as_mut().poll(cx) {
                    Poll::Ready(ready) => outputs[index] = Some(ready),
                    Poll::Pending => all = Poll::Pending,
                }
            }
        }
        all
    })
    .await;
    outputs.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn outputs_keep_their_order_when_a_later_future_ends_first() {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let first: BoxFuture<'_, _> = Box::pin(async { receiver.await.ok() });
        let second = Box::pin(async { sender.send(1).ok().map(|()| 2) });
        assert_eq!(join_all(vec![first, second]).await, [Some(1), Some(2)]);
    }
}
