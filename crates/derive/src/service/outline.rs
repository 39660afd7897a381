//! The outline of a saga: its steps and their order as JSON, with the text of its function, for the designer.
//!
//! The result is one string, so no function can make it a compile error. `crates/operator-api/src/designer.rs`
//! documents the fields.

#[cfg(test)]
mod fuzz;
mod node;
mod reader;
mod shapes;
mod source;

use quote::{ToTokens, quote};
use syn::{FnArg, GenericArgument, ImplItemFn, Pat, PathArguments, ReturnType, Type};

use self::node::Object;
use self::reader::Reader;
use self::source::Source;

/// The outline of `method`, a saga in the impl block with the braces `block`.
pub(super) fn outline(method: &ImplItemFn, block: proc_macro2::Span) -> String {
    let ImplItemFn { vis, sig, block: body, .. } = method;
    let source = Source::of(quote!(#vis #sig #body), block);
    let mut arguments = sig.inputs.iter().filter_map(|argument| match argument {
        FnArg::Typed(argument) => Some(argument),
        FnArg::Receiver(_) => None,
    });
    let input = arguments.next().map(|argument| source.text(&argument.ty));
    let saga = match arguments.next().map(|argument| &*argument.pat) {
        Some(Pat::Ident(name)) => name.ident.to_string(),
        _ => "_".to_owned(),
    };
    let (body, is_cut) = Reader::new(&source, &saga).function(body);
    Object::default()
        .text("input", input.as_deref())
        .text("saga", Some(&saga))
        .text("error", error(&sig.output).map(|error| source.text(error)).as_deref())
        .text("text", source.function().as_deref())
        .flag("isCut", is_cut)
        .json("body", Some(body.to_json()))
        .finish()
}

/// `E` of `Answer<T, E>`.
fn error(output: &ReturnType) -> Option<&impl ToTokens> {
    let ReturnType::Type(_, answer) = output else { return None };
    let Type::Path(answer) = &**answer else { return None };
    let answer = answer.path.segments.last().filter(|last| last.ident == "Answer")?;
    let PathArguments::AngleBracketed(arguments) = &answer.arguments else { return None };
    match arguments.args.iter().nth(1)? {
        GenericArgument::Type(error) => Some(error),
        _ => None,
    }
}
