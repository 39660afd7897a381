//! Makes a backup as a stream of bytes, for the command `check --url`. It is stored nowhere on the node, and does not
//! count as a backup in its metrics.
//!
//! The stream is a list of frames. Each has the length of its name (1 byte), the length of its contents (4 bytes, big
//! endian), the name and the contents. A frame with a name is a file of a directory of backups. The last frame has no
//! name: it is empty after a complete backup, and otherwise has the error as text.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::{BoxFuture, Host, timeout};
use catga_journal::{ObjectError, Objects};
use catga_vocabulary::Fault;
use futures_util::stream::{BoxStream, unfold};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::BackupMaker;
use crate::{BackupError, Backups};

/// How long the client may leave a frame unread. A running backup delays retention, so it must not stall for ever.
const STALL_MAX: Duration = Duration::from_secs(60);

/// An empty store of backups that sends each object to the client, instead of keeping it.
struct Download {
    host: Arc<dyn Host>,
    frames: mpsc::Sender<Bytes>,
    /// A backup tests that its store does not create an object twice.
    created: Mutex<BTreeSet<String>>,
}

impl BackupMaker {
    /// Starts a backup, and returns its frames. Dropping the stream ends the backup.
    pub(crate) async fn download(&self) -> Result<BoxStream<'static, Bytes>, Fault> {
        let node = &self.commands.node;
        node.lifecycle.check()?;
        let head = node.confirmed_head(node.limits.deadline).await?;

        let (frames, received) = mpsc::channel(1);
        let download =
            Arc::new(Download { host: node.host.clone(), frames, created: Mutex::default() });
        let into = Backups::new("download").in_objects(download.clone());
        let backup = self.views.clone().back_up(into, head.offset);
        let task = async move {
            let error = backup.await.err().as_ref().map(BackupError::to_string);
            // If the client has left, it needs no last frame.
            let _ = download.send("", error.unwrap_or_default().as_bytes()).await;
        };
        drop(node.host.spawn("download", Box::pin(task)));

        Ok(Box::pin(unfold(received, |mut received| async move {
            let frame = received.recv().await?;
            Some((frame, received))
        })))
    }
}

impl Download {
    async fn send(&self, name: &str, contents: &[u8]) -> Result<(), ObjectError> {
        let lengths = (u8::try_from(name.len()), u32::try_from(contents.len()));
        let (Ok(name_length), Ok(length)) = lengths else {
            return Err(ObjectError::Unsupported(format!("`{name}` does not fit into a frame")));
        };
        let frame = [&[name_length][..], &length.to_be_bytes(), name.as_bytes(), contents].concat();
        match timeout(&*self.host, STALL_MAX, self.frames.send(frame.into())).await {
            Ok(Ok(())) => Ok(()),
            _ => Err(ObjectError::Unavailable("the client has stopped reading".to_owned())),
        }
    }
}

impl Objects for Download {
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<(), ObjectError>> {
        Box::pin(async move { self.send(name, &bytes).await })
    }

    fn create<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<(), ObjectError>> {
        let is_new = self.created.lock().insert(name.to_owned());
        if !is_new {
            return Box::pin(std::future::ready(Err(ObjectError::Exists)));
        }
        self.put(name, bytes)
    }

    fn get(&self, _name: &str, _range: Option<Range<u64>>) -> Result<Bytes, ObjectError> {
        Err(ObjectError::NotFound)
    }

    fn length(&self, _name: &str) -> Result<u64, ObjectError> {
        Err(ObjectError::NotFound)
    }

    fn list(&self, _dir: &str) -> Result<Vec<String>, ObjectError> {
        Ok(Vec::new())
    }

    fn delete<'a>(&'a self, _name: &'a str) -> BoxFuture<'a, Result<(), ObjectError>> {
        Box::pin(std::future::ready(Ok(())))
    }
}

catga_vocabulary::debug_struct!(Download, |download| created: download.created);
