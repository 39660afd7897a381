//! Ends a node when its parent process is gone.

use std::io;
use std::process;
use std::thread;

/// Exits this process when its standard input closes. Its parent holds the other end of that pipe, so a
/// node does not outlive a killed parent.
///
/// ```no_run
/// catga_fleet::end_with_parent()?;
/// # Ok::<_, std::io::Error>(())
/// ```
///
/// # Errors
/// When no thread can be started.
pub fn end_with_parent() -> io::Result<()> {
    let watch = || {
        // An error means that the pipe is closed too.
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        process::exit(1);
    };
    thread::Builder::new().name("with-parent".to_owned()).spawn(watch).map(drop)
}
