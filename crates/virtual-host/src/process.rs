use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use catga_host::BoxFuture;
use parking_lot::Mutex;

/// The process of a machine. It controls whether tasks may run.
#[derive(Default)]
pub(crate) struct Process {
    /// Not locked while a task runs.
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    is_paused: bool,
    /// Incremented when a process ends, which ends its adopted tasks.
    generation: u64,
    tasks: u64,
    /// Tasks that were woken while the process was paused.
    woken: BTreeMap<u64, Waker>,
    adopted: BTreeMap<u64, AdoptedTask>,
}

/// A task that other code spawns.
enum AdoptedTask {
    /// It has not been polled yet, and may never be.
    New(BoxFuture<'static, ()>),
    Running(Waker),
}

impl Process {
    /// Makes `task` pause with the process. The host that spawns it also ends it.
    pub(crate) fn wrap(self: &Arc<Self>, task: BoxFuture<'static, ()>) -> BoxFuture<'static, ()> {
        let number = self.state.lock().next_task();
        Box::pin(ProcessTask {
            process: Arc::clone(self),
            number,
            adopted_in: None,
            task: Some(task),
        })
    }

    /// Makes `task` pause and end with the process, even if other code spawns it.
    pub(crate) fn adopt(self: &Arc<Self>, task: BoxFuture<'static, ()>) -> BoxFuture<'static, ()> {
        let mut state = self.state.lock();
        let number = state.next_task();
        let generation = state.generation;
        state.adopted.insert(number, AdoptedTask::New(task));
        drop(state);
        let process = Arc::clone(self);
        Box::pin(ProcessTask { process, number, adopted_in: Some(generation), task: None })
    }

    /// Returns false if the process was paused already.
    pub(crate) fn pause(&self) -> bool {
        !std::mem::replace(&mut self.state.lock().is_paused, true)
    }

    /// Returns false if the process was not paused.
    pub(crate) fn resume(&self) -> bool {
        let (was_paused, woken) = {
            let mut state = self.state.lock();
            (std::mem::take(&mut state.is_paused), std::mem::take(&mut state.woken))
        };
        woken.into_values().for_each(Waker::wake);
        was_paused
    }

    /// Ends all adopted tasks, and lets later tasks run. Returns the tasks
    /// [that must still be dropped](Self::have_ended).
    pub(crate) fn end(&self) -> Vec<u64> {
        self.resume();
        let mut state = self.state.lock();
        state.generation += 1;
        let adopted = std::mem::take(&mut state.adopted);
        let mut ending = Vec::new();
        let mut wakes = Vec::new();
        let mut never_ran = Vec::new();
        for (number, adopted) in adopted {
            match adopted {
                AdoptedTask::New(task) => never_ran.push(task),
                AdoptedTask::Running(waker) => {
                    ending.push(number);
                    wakes.push(waker.clone());
                    state.adopted.insert(number, AdoptedTask::Running(waker));
                }
            }
        }
        drop(state);
        wakes.into_iter().for_each(Waker::wake);
        drop(never_ran);
        ending
    }

    /// True once all of these tasks are dropped.
    pub(crate) fn have_ended(&self, tasks: &[u64]) -> bool {
        let state = self.state.lock();
        !tasks.iter().any(|number| state.adopted.contains_key(number))
    }
}

impl State {
    fn next_task(&mut self) -> u64 {
        self.tasks += 1;
        self.tasks
    }
}

/// A task that runs only while its process does.
struct ProcessTask {
    process: Arc<Process>,
    number: u64,
    /// The `generation` of the process that adopted it, if one did.
    adopted_in: Option<u64>,
    /// None before an adopted task begins, and after the end.
    task: Option<BoxFuture<'static, ()>>,
}

impl Future for ProcessTask {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let this = self.get_mut();
        let mut state = this.process.state.lock();
        if this.adopted_in.is_some_and(|generation| generation != state.generation) {
            drop(state);
            this.end();
            return Poll::Ready(());
        }
        if state.is_paused {
            state.woken.insert(this.number, cx.waker().clone());
            return Poll::Pending;
        }
        if this.adopted_in.is_some()
            && let Some(AdoptedTask::New(task)) =
                state.adopted.insert(this.number, AdoptedTask::Running(cx.waker().clone()))
        {
            this.task = Some(task);
        }
        drop(state);
        if let Some(task) = &mut this.task {
            ready!(task.as_mut().poll(cx));
        }
        this.end();
        Poll::Ready(())
    }
}

impl ProcessTask {
    fn end(&mut self) {
        // The task must be dropped before the process reports its end.
        self.task = None;
        let mut state = self.process.state.lock();
        let gone = (state.woken.remove(&self.number), state.adopted.remove(&self.number));
        // Dropping them may lock the state again.
        drop(state);
        drop(gone);
    }
}

impl Drop for ProcessTask {
    fn drop(&mut self) {
        self.end();
    }
}
