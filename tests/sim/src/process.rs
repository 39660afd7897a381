use std::io::{self, Read};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::thread;
use std::time::Duration;

use wait_timeout::ChildExt;

/// Runs `command` and returns its output, or `None` if it was killed after `wait`.
pub(crate) fn run_with_timeout(
    command: &mut Command,
    wait: Duration,
) -> io::Result<Option<Output>> {
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let (stdout, stderr) = (child.stdout.take(), child.stderr.take());
    thread::scope(|scope| {
        // Read both pipes at once: the process blocks when one of them is full.
        let stdout = scope.spawn(|| read_all(stdout));
        let stderr = scope.spawn(|| read_all(stderr));
        let status = wait_until_ended(&mut child, wait)?;
        let heard = "reading does not panic";
        let (stdout, stderr) = (stdout.join().expect(heard)?, stderr.join().expect(heard)?);
        Ok(status.map(|status| Output { status, stdout, stderr }))
    })
}

/// Returns `None` if the process was killed after `wait`.
fn wait_until_ended(child: &mut Child, wait: Duration) -> io::Result<Option<ExitStatus>> {
    let status = child.wait_timeout(wait)?;
    if status.is_none() {
        child.kill()?;
        child.wait()?;
    }
    Ok(status)
}

fn read_all(pipe: Option<impl Read>) -> io::Result<Vec<u8>> {
    let mut output = Vec::new();
    if let Some(mut pipe) = pipe {
        pipe.read_to_end(&mut output)?;
    }
    Ok(output)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(600);

    #[test]
    fn large_output_is_read_completely() {
        let much = ["-c", "1000000", "/dev/zero"];
        let output = run_with_timeout(Command::new("head").args(much), LONG).expect("it starts");
        let output = output.expect("it ends by itself");
        assert!(output.status.success());
        assert_eq!(output.stdout.len(), 1_000_000);
    }
}
