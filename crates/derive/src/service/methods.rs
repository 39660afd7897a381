use quote::ToTokens;
use syn::{ImplItem, ItemImpl};

use super::{Block, Handler, Subscriber, shared_options};
use crate::syntax::block::same_tokens;
use crate::syntax::errors::Errors;

/// Parses all methods of the block and removes their `#[subscriber]` attributes.
pub(super) fn methods(
    block: &Block,
    item: &mut ItemImpl,
    errors: &mut Errors,
) -> (Vec<Handler>, Vec<Subscriber>) {
    let mut handlers: Vec<Handler> = Vec::new();
    let mut subscribers: Vec<Subscriber> = Vec::new();
    let is_subscriber = |attr: &syn::Attribute| attr.path().is_ident("subscriber");
    let attribute_of = |item: &ImplItem| match item {
        ImplItem::Fn(method) => {
            method.attrs.iter().find(|attribute| is_subscriber(attribute)).cloned()
        }
        _ => None,
    };
    let attributes: Vec<_> = item.items.iter().filter_map(attribute_of).collect();
    for item in &mut item.items {
        let ImplItem::Fn(method) = item else { continue };
        match method.attrs.iter().position(is_subscriber) {
            Some(index) => {
                let mut attribute = method.attrs.remove(index);
                shared_options::complete(&mut attribute, &attributes, errors);
                let subscriber = Subscriber::read(block, &attribute, method, errors);
                subscribers
                    .extend(subscriber.filter(|new| is_new_event(&subscribers, new, errors)));
            }
            None => {
                let handler = Handler::read(block, method, errors);
                handlers.extend(handler.filter(|new| is_new_message(&handlers, new, errors)));
            }
        }
    }
    (handlers, subscribers)
}

fn is_new_message(handlers: &[Handler], new: &Handler, errors: &mut Errors) -> bool {
    let same = handlers.iter().find(|other| same_tokens(&other.message, &new.message));
    if let Some(other) = same {
        let message = new.message.to_token_stream();
        errors.on(
            &new.message,
            format!(
                "`{}` and `{}` both handle `{message}`: one message has one handler",
                other.method, new.method
            ),
        );
    }
    same.is_none()
}

fn is_new_event(subscribers: &[Subscriber], new: &Subscriber, errors: &mut Errors) -> bool {
    let same = |other: &&Subscriber| match (&other.name, &new.name) {
        (Some(other), Some(new)) => other.value() == new.value(),
        _ => false,
    };
    let same = subscribers.iter().filter(same).find(|other| same_tokens(&other.event, &new.event));
    if let Some(other) = same {
        errors.on(
            &new.name,
            format!(
                "`{}` and `{}` have the same name and the same event: a subscriber has one method \
                 for each event",
                other.method, new.method
            ),
        );
    }
    same.is_none()
}
