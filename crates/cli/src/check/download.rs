//! Downloads a backup from a running node into a directory.
//!
//! The response is a list of frames. Each has the length of its name (1 byte), the length of its contents (4 bytes, big
//! endian), the name and the contents. The last frame has no name, and has the error of the node, if any. The restore
//! verifies the contents, so a frame needs no checksum.

#[cfg(test)]
mod fuzz;

use std::error::Error;
use std::path::Path;
use std::{fs, io};

use hyper::StatusCode;

use crate::client::Call;
use crate::operator::Target;
use crate::output::printable;

const HEAD_BYTES: usize = 5;

/// Writes a backup of the node of `target` into the new directory `into`.
pub(super) async fn download(target: &Target, into: &Path) -> Result<(), Box<dyn Error>> {
    let mut api = target.connect_with(crate::backups::TIMEOUT).await?;
    let (sender, mut chunks) = tokio::sync::mpsc::channel(1);
    let call = Call::post("/cluster/download", &()).streaming_to(sender);

    let mut frames = Frames::default();
    let mut is_complete = false;
    let unpack = async {
        while let Some(chunk) = chunks.recv().await {
            frames.push(&chunk);
            while let Some(frame) = frames.pop()? {
                is_complete = store(frame, into)?;
            }
        }
        Ok::<_, Box<dyn Error>>(())
    };
    let request = async { Ok::<_, Box<dyn Error>>(api.request(call, StatusCode::OK).await?) };
    tokio::try_join!(request, unpack)?;
    if !is_complete {
        return Err(
            format!("{}: the backup is incomplete; run the command again", target.at).into()
        );
    }
    Ok(())
}

/// Returns true after the last frame.
fn store(frame: Frame, into: &Path) -> Result<bool, Box<dyn Error>> {
    match frame {
        Frame::File { name, contents } => {
            let path = into.join(name);
            fs::create_dir_all(path.parent().unwrap_or(into))?;
            fs::write(&path, contents).map_err(|error| {
                io::Error::new(error.kind(), format!("cannot write {}: {error}", path.display()))
            })?;
            Ok(false)
        }
        Frame::Failed(why) => Err(format!("the node cannot make a backup: {why}").into()),
        Frame::End => Ok(true),
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Frame {
    /// `name` is a relative path that stays within its directory.
    File {
        name: String,
        contents: Vec<u8>,
    },
    Failed(String),
    End,
}

/// The received bytes that belong to no complete frame yet.
#[derive(Default)]
struct Frames(Vec<u8>);

impl Frames {
    fn push(&mut self, chunk: &[u8]) {
        self.0.extend_from_slice(chunk);
    }

    /// Returns `None` until the next frame is complete.
    fn pop(&mut self) -> Result<Option<Frame>, String> {
        let Some((head, rest)) = self.0.split_first_chunk::<HEAD_BYTES>() else { return Ok(None) };
        let [name_length, length @ ..] = *head;
        let Some((name, rest)) = rest.split_at_checked(name_length.into()) else { return Ok(None) };
        let name = String::from_utf8_lossy(name).into_owned();
        if !name.is_empty() && !is_relative_path(&name) {
            return Err("the response is not a backup; check that --url names a node".to_owned());
        }
        let Some(contents) = rest.get(..u32::from_be_bytes(length) as usize) else {
            return Ok(None);
        };

        let frame_bytes = HEAD_BYTES + name.len() + contents.len();
        let frame = if !name.is_empty() {
            Frame::File { name, contents: contents.to_vec() }
        } else if contents.is_empty() {
            Frame::End
        } else {
            Frame::Failed(printable(&String::from_utf8_lossy(contents)))
        };
        self.0.drain(..frame_bytes);
        Ok(Some(frame))
    }
}

fn is_relative_path(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    name.split('/')
        .all(|part| !part.is_empty() && !part.starts_with('.') && part.bytes().all(is_plain))
}
