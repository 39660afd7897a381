use proc_macro2::{Ident, TokenStream};
use quote::{ToTokens, quote};
use syn::{Attribute, GenericArgument, ImplItemFn, PathArguments, ReturnType, Type};

use super::Block;
use super::outline::outline;
use super::signature::{check_method, is_exclusive};
use crate::syntax::block::{arguments, cfgs};
use crate::syntax::errors::Errors;
use crate::syntax::spans::relocated;

const SAGA_ARGUMENTS: &str = "a saga takes its command and `saga: &Saga`; it records events by steps: \
                              `saga.send(command)`";

/// A handler method.
pub(super) struct Handler {
    pub(super) method: Ident,
    pub(super) message: Type,
    /// The type of the second argument, if there is one.
    tx: Option<Type>,
    /// The return type.
    answer: Type,
    cfgs: Vec<Attribute>,
    /// Some for a saga.
    outline: Option<String>,
}

impl Handler {
    pub(super) fn read(block: &Block, method: &ImplItemFn, errors: &mut Errors) -> Option<Self> {
        let signature = &method.sig;
        let name = &signature.ident;
        let mut fine = check_method(block, method, errors);
        let arguments = arguments(signature);
        let message = arguments.first();
        match message {
            None if fine => errors.at(
                name.span(),
                format!(
                    "`{name}` names no message to handle: take it by value, such as `message: \
                     CreateOrder`; or move it to an ordinary `impl {}` block",
                    block.name
                ),
            ),
            Some(Type::Reference(reference))
                if is_saga(&reference.elem) || is_named(&reference.elem, "Tx") =>
            {
                let second = if is_saga(&reference.elem) { "saga: &Saga" } else { "tx: &mut Tx" };
                errors.on(
                    reference,
                    format!("the message comes first: write `{name}(&self, message: …, {second})`"),
                );
                // Errors about the other arguments would mislead.
                return None;
            }
            Some(Type::Reference(reference)) => {
                let by_value = reference.elem.to_token_stream();
                errors.on(
                    reference,
                    format!(
                        "a handler takes its message by value: `{by_value}`; a method that gets \
                         events takes `#[subscriber(name = \"…\", …)]`"
                    ),
                );
                fine = false;
            }
            _ => {}
        }
        for (index, extra) in arguments.iter().enumerate().skip(1) {
            if is_saga(extra) {
                if index > 1 || is_exclusive(extra) || !matches!(extra, Type::Reference(_)) {
                    errors.on(extra, SAGA_ARGUMENTS);
                    fine = false;
                }
                continue;
            }
            if is_exclusive(extra) {
                continue;
            }
            errors.on(
                extra,
                "besides its message a handler takes `tx: &mut Tx`, `saga: &Saga` or nothing; what else \
                 it needs belongs in the service",
            );
            fine = false;
        }
        if let [_, second, third, ..] = arguments.as_slice()
            && is_exclusive(third)
        {
            let one_tx = "besides its message a handler takes one `tx: &mut Tx`";
            errors.on(third, if is_saga(second) { SAGA_ARGUMENTS } else { one_tx });
            fine = false;
        }
        let answer = match &signature.output {
            ReturnType::Type(_, answer) => {
                fine &= check_answer(answer, errors);
                Some(answer)
            }
            ReturnType::Default => {
                if fine && message.is_some() {
                    errors.at(
                        name.span(),
                        format!(
                            "`{name}` answers nothing: return `Answer<Reply, Error>` with what its \
                             message declares; without `reply` that is `()`, without `error` \
                             `NoError`"
                        ),
                    );
                }
                None
            }
        };
        let has_saga = arguments.get(1).is_some_and(|second| is_saga(second));
        fine.then_some(Self {
            method: name.clone(),
            message: (*message?).clone(),
            tx: arguments.get(1).map(|ty| (*ty).clone()),
            answer: (**answer?).clone(),
            cfgs: cfgs(method),
            outline: (fine && has_saga).then(|| outline(method, block.braces)),
        })
    }

    /// Generates `impl Handle` and `impl Offers`.
    pub(super) fn implementation(&self, block: &Block) -> TokenStream {
        let Self { method, message, tx, answer, cfgs, .. } = self;
        let Block { root, service, generics, .. } = block;
        let (impl_generics, _, where_clause) = generics.split_for_impl();
        // The spans make the compiler point at the argument that decides the scope, and at the method's signature if
        // its future is not `Send` or has the wrong output type.
        let (scope, argument, pass) = match tx {
            Some(saga) if is_saga(saga) => (
                relocated(quote!(#root::plumbing::Journalled), saga),
                quote!(saga: &'a #root::Saga),
                relocated(quote!(, saga), saga),
            ),
            Some(tx) => (
                relocated(quote!(#root::plumbing::Durable), tx),
                quote!(tx: &'a mut #root::Tx),
                relocated(quote!(, tx), tx),
            ),
            None => (relocated(quote!(#root::plumbing::Plain), method), quote!((): ()), quote!()),
        };
        let future_of = relocated(quote!(impl ::core::future::Future), method);
        let sendable = relocated(quote!(+ ::core::marker::Send + 'a), answer);
        let future = quote!(#future_of<Output = #answer> #sendable);
        // With one span, an error of the message type is reported once.
        let handle = relocated(quote!(#root::plumbing::Handle), message);
        let offers = relocated(quote!(#root::plumbing::Offers), message);
        let open = relocated(quote!(<), message);
        let close = relocated(quote!(>), message);
        quote! {
            #(#cfgs)*
            impl #impl_generics #handle #open #message #close for #service #where_clause {
                type Scope = #scope;
                fn handle<'a>(&'a self, message: #message, #argument) -> #future {
                    Self::#method(self, message #pass)
                }
            }
            #(#cfgs)*
            impl #impl_generics #offers #open #message #close for #service #where_clause {}
        }
    }

    /// The line of `Contract::messages` for this handler.
    pub(super) fn message_of_contract(&self) -> TokenStream {
        let Self { message, cfgs, .. } = self;
        let push = relocated(quote!(list.push), message);
        quote!(#(#cfgs)* #push::<#message>();)
    }

    /// The line of `Service::register` for this handler.
    pub(super) fn registration(&self) -> TokenStream {
        let Self { message, cfgs, outline, .. } = self;
        let handler = relocated(quote!(registrar.handler), message);
        let outline = outline
            .as_ref()
            .map(|json| quote!(#(#cfgs)* #[cfg(debug_assertions)] registrar.outline(#json);));
        quote!(#(#cfgs)* #handler::<#message>(); #outline)
    }
}

/// True for `Saga` and references to it.
fn is_saga(ty: &Type) -> bool {
    is_named(ty, "Saga")
}

/// True for a type called `name` and references to it.
pub(super) fn is_named(ty: &Type, name: &str) -> bool {
    match ty {
        Type::Reference(reference) => is_named(&reference.elem, name),
        Type::Group(group) => is_named(&group.elem, name),
        Type::Path(path) => path.path.segments.last().is_some_and(|last| last.ident == name),
        _ => false,
    }
}

/// Reports `Result<Reply, Error>`, which cannot contain a fault.
fn check_answer(answer: &Type, errors: &mut Errors) -> bool {
    let last = |ty: &Type| match ty {
        Type::Path(path) => path.path.segments.last().cloned(),
        _ => None,
    };
    let Some(result) = last(answer).filter(|last| last.ident == "Result") else {
        return true;
    };
    let PathArguments::AngleBracketed(arguments) = &result.arguments else {
        return true;
    };
    let arguments: Vec<_> = arguments.args.iter().collect();
    let [GenericArgument::Type(reply), GenericArgument::Type(error)] = arguments.as_slice() else {
        return true;
    };
    if last(error).is_some_and(|last| last.ident == "Failure") {
        return true;
    }
    let reply = reply.to_token_stream();
    let error = error.to_token_stream();
    errors.on(
        answer,
        format!(
            "return `Answer<{reply}, {error}>`: besides a rejection it has room for a fault, such as \
             that of a stream that cannot be read"
        ),
    );
    false
}
