use tokio::task::AbortHandle;

/// The tasks of a machine, to abort them together.
#[derive(Debug, Default)]
pub(crate) struct Tasks(Vec<(&'static str, AbortHandle)>);

impl Tasks {
    pub(crate) fn add(&mut self, name: &'static str, task: AbortHandle) {
        self.forget_ended();
        self.0.push((name, task));
    }

    /// The names of the running tasks, oldest first.
    pub(crate) fn running(&mut self) -> Vec<&'static str> {
        self.forget_ended();
        self.0.iter().map(|(name, _)| *name).collect()
    }

    /// Aborts all tasks at their next await, and returns them.
    pub(crate) fn abort(&mut self) -> Vec<AbortHandle> {
        let tasks: Vec<_> = self.0.drain(..).map(|(_, task)| task).collect();
        tasks.iter().for_each(AbortHandle::abort);
        tasks
    }

    fn forget_ended(&mut self) {
        self.0.retain(|(_, task)| !task.is_finished());
    }
}
