use std::future::poll_fn;
use std::task::Poll;

use bytes::Bytes;

use crate::{ObjectError, Objects};

/// Tests the contract of [`Objects`] on an empty store.
///
/// # Errors
/// The first call that fails, or the first violation.
pub async fn check_objects(objects: &dyn Objects) -> Result<(), String> {
    check(objects).await.map_err(|error| error.to_string())
}

async fn check(objects: &dyn Objects) -> Result<(), ObjectError> {
    let is_missing = |name| {
        matches!(objects.get(name, None), Err(ObjectError::NotFound))
            && matches!(objects.length(name), Err(ObjectError::NotFound))
    };
    require(objects.list("")?.is_empty() && objects.list("a")?.is_empty(), "2: it is empty")?;
    require(is_missing("a/x"), "4: a missing object is not found")?;
    for (name, text) in [("a/y", "a longer one"), ("a/y", "second"), ("a/x", "x"), ("ab", "z")] {
        objects.put(name, Bytes::from(text)).await?;
        require(objects.get(name, None)? == text, "1: a put replaces the whole object")?;
    }
    require(objects.length("a/y")? == 6, "2: the length is that of the last put")?;
    require(objects.get("a/y", Some(2..5))? == "con", "2: a range has its bytes")?;
    require(objects.list("")? == ["a", "ab"], "2: a list has objects and folders")?;
    require(objects.list("a")? == ["x", "y"], "2: a list is sorted, and has no prefix")?;

    let mut running: Vec<_> =
        (0..4).map(|racer| (racer, objects.create("c", vec![racer].into()))).collect();
    let mut winners = Vec::new();
    poll_fn(|cx| {
        running.retain_mut(|(writer, call)| {
            let Poll::Ready(created) = call.as_mut().poll(cx) else { return true };
            winners.extend(created.is_ok().then_some(*writer));
            false
        });
        if running.is_empty() { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
    let late = objects.create("c", Bytes::from("late")).await;
    require(matches!(late, Err(ObjectError::Exists)), "3: a taken name is refused")?;
    require(objects.get("c", None)? == winners, "3: one of several creations succeeds")?;

    for name in ["a/x", "a/x", "a/y", "ab", "c", "none/x"] {
        objects.delete(name).await?;
        require(is_missing(name), "2: a deleted object is not found")?;
    }
    require(objects.list("a")?.is_empty(), "2: a deleted object is not listed")
}

fn require(holds: bool, item: &str) -> Result<(), ObjectError> {
    holds.then_some(()).ok_or_else(|| ObjectError::Unsupported(format!("violates item {item}")))
}
