use std::process::Child;

/// A child process that is killed when dropped.
#[derive(Debug)]
pub struct OwnedChild(pub Child);

impl OwnedChild {
    /// Kills the process if it runs.
    pub fn end(&mut self) {
        // The process may have exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Drop for OwnedChild {
    fn drop(&mut self) {
        self.end();
    }
}
