use std::{io, thread};

/// Starts a detached thread. Takes a box, since the start is compiled once for each type of closure.
pub(crate) fn spawn_os_thread(name: &str, run: Box<dyn FnOnce() + Send>) -> io::Result<()> {
    thread::Builder::new().name(name.to_owned()).spawn(run).map(drop)
}
