use catga_host::Host;

use crate::Violation;
use crate::client::Endpoint;

/// A client that adds a little load beside the order clients.
pub(crate) trait BackgroundClient: Send + 'static {
    /// The name of its task.
    const NAME: &'static str;

    /// Sends one or a few commands, and checks their answers.
    fn step(
        &mut self,
        node: &impl Endpoint,
        host: &dyn Host,
    ) -> impl Future<Output = Result<(), Violation>> + Send;

    /// Waits between two steps.
    fn pause(&mut self, host: &dyn Host) -> impl Future<Output = ()> + Send;
}
