use catga_host::{AbortOnDrop, BoxFuture, Host};
use catga_vocabulary::Fault;
use tokio::sync::oneshot;

/// Runs `work` on a thread of its own, where it may wait for the disk. Dropping the future stops it.
pub(crate) fn on_thread<T: Send + 'static>(
    host: &dyn Host,
    name: &'static str,
    work: impl Future<Output = Result<T, Fault>> + Send + 'static,
) -> BoxFuture<'static, Result<T, Fault>> {
    let (done, result) = oneshot::channel();
    let work = Box::pin(work);
    // The caller may have been dropped.
    let task = AbortOnDrop(host.spawn_thread(name, Box::pin(async { _ = done.send(work.await) })));
    Box::pin(async move {
        let _task = task;
        result.await.unwrap_or_else(|_| Err(Fault::internal(format!("the task {name} has ended"))))
    })
}
