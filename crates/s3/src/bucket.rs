//! Implements the port for callers on any thread, by passing each call to the I/O thread.

use std::io;
use std::ops::Range;
use std::sync::{Arc, mpsc};

use bytes::Bytes;
use catga_host::{BoxFuture, File, IoThread};
use catga_journal::{ObjectError, Objects};
use object_store::PutMode;
use object_store::path::Path;
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use crate::S3;
use crate::client::Client;
use crate::errors::other;

type Request<T> = BoxFuture<'static, Result<T, ObjectError>>;

/// Dropping it ends its requests, without waiting for them.
pub(crate) struct Bucket {
    options: S3,
    /// None until a call has started them, so that a failed start is repeated.
    started: Mutex<Option<(Arc<IoThread>, Arc<Client>)>>,
}

impl Bucket {
    pub(crate) fn new(options: S3) -> Self {
        Self { options, started: Mutex::new(None) }
    }

    fn start(&self) -> Result<(Arc<IoThread>, Arc<Client>), ObjectError> {
        let mut started = self.started.lock();
        if let Some(started) = &*started {
            return Ok(started.clone());
        }
        let thread = IoThread::start("s3", 1)?;
        let options = self.options.clone();
        let client = wait(&thread, Box::pin(async move { Client::new(&options) }))?;
        let client = client.map_err(|why| io::Error::new(io::ErrorKind::InvalidInput, why))?;
        Ok(started.insert((Arc::new(thread), Arc::new(client))).clone())
    }

    fn read<T: Send + 'static>(
        &self,
        name: &str,
        call: impl FnOnce(Arc<Client>, Path) -> Request<T>,
    ) -> Result<T, ObjectError> {
        let (thread, client) = self.start()?;
        let path = client.path(name)?;
        wait(&thread, call(client, path))?
    }

    async fn write(
        &self,
        name: &str,
        call: impl FnOnce(Arc<Client>, Path) -> Request<()>,
    ) -> Result<(), ObjectError> {
        let (thread, client) = self.start()?;
        let path = client.path(name)?;
        let mut task = WriteTask(thread.spawn(call(client, path)));
        (&mut task.0).await.map_err(|_| aborted())?
    }
}

impl Objects for Bucket {
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<(), ObjectError>> {
        Box::pin(self.write(name, |client, path| {
            Box::pin(async move { client.put(path, bytes, PutMode::Overwrite).await })
        }))
    }

    fn create<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<(), ObjectError>> {
        Box::pin(self.write(name, |client, path| {
            Box::pin(async move { client.put(path, bytes, PutMode::Create).await })
        }))
    }

    fn upload<'a>(
        &'a self,
        name: &'a str,
        file: Arc<dyn File>,
    ) -> BoxFuture<'a, Result<(), ObjectError>> {
        Box::pin(
            self.write(name, |client, path| {
                Box::pin(async move { client.upload(path, &*file).await })
            }),
        )
    }

    fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, ObjectError> {
        self.read(name, |client, path| Box::pin(async move { client.get(path, range).await }))
    }

    fn length(&self, name: &str) -> Result<u64, ObjectError> {
        self.read(name, |client, path| Box::pin(async move { client.length(path).await }))
    }

    fn list(&self, dir: &str) -> Result<Vec<String>, ObjectError> {
        self.read(dir, |client, path| Box::pin(async move { client.list(path).await }))
    }

    fn delete<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), ObjectError>> {
        Box::pin(
            self.write(name, |client, path| Box::pin(async move { client.delete(path).await })),
        )
    }
}

catga_host::debug_fields!(Bucket { options, .. });

/// Ends with its caller, since a later retry could undo the caller's next write.
struct WriteTask(JoinHandle<Result<(), ObjectError>>);

impl Drop for WriteTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Blocks on a channel of std, since those of tokio panic within a runtime.
fn wait<T: Send + 'static>(
    thread: &IoThread,
    task: BoxFuture<'static, T>,
) -> Result<T, ObjectError> {
    let (sender, receiver) = mpsc::sync_channel(1);
    let task: BoxFuture<'static, ()> = Box::pin(async move { drop(sender.send(task.await)) });
    drop(thread.spawn(task));
    receiver.recv().map_err(|_| aborted())
}

fn aborted() -> ObjectError {
    other("the task of the request was aborted".to_owned())
}
