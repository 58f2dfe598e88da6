//! The comparison, on workspaces of the packages `drave` and `log`.

use super::items::PublicItems;
use super::list;
use super::names::Workspace;

fn items(server: &str, log: &str) -> PublicItems {
    let manifest = r#"store = { package = "drave-log", path = "log" }"#;
    let files = [("Cargo.toml", manifest), ("./src/lib.rs", server), ("log/src/lib.rs", log)];
    let read = |path: &str| files.iter().find(|file| file.0 == path).map(|file| file.1.to_owned());
    PublicItems::of(&Workspace::read(&read))
}

fn rows(server: &str) -> Vec<String> {
    let rows = items(server, "").rows().into_iter().filter(|(_, text)| !text.is_empty());
    rows.map(|(path, text)| format!("{path} {text}")).collect()
}

fn faults(released: &str, present: &PublicItems, exceptions: &str) -> Vec<String> {
    let mut faults = list::faults(present, &list::print(&items(released, "").rows()), exceptions);
    faults.retain(|fault| !fault.starts_with("Released items must"));
    faults
}

#[test]
fn only_items_that_callers_reach_are_listed() {
    let source = "
        mod inner {
            pub struct Services { pub id: u8, secret: u8 }
            impl Services { pub fn new() {} pub fn stop(&self) {} pub(crate) fn start(&self) {} }
            pub struct Unused;
            impl From<Unused> for super::Broker {}
        }
        #[derive(Clone)] pub struct Broker { pub services: Option<inner::Services> }
        pub enum State { Down, Up(u8), Moved { to: Broker } }
        pub trait Task: Send { fn run(&mut self) {} }
        impl Task for u8 {}
        pub const LIMIT: usize = 1;
        #[cfg(test)] pub fn example() {}";
    let expected = [
        "_::Services .id: u8",
        "_::Services stop: fn(&self)",
        "drave::Broker .services: Option<Services>",
        "drave::Broker impl Clone",
        "drave::LIMIT const: usize",
        "drave::State Down",
        "drave::State Moved.to: Broker",
        "drave::State Up(u8)",
        "drave::Task Self: Send",
        "drave::Task impl Self for u8",
        "drave::Task run: fn(&mut self)",
        "drave::Task run: provided",
    ];
    assert_eq!(rows(source), expected);
}

#[test]
fn the_items_of_macros_are_listed() {
    let source = "
        codes! { Code: 1 Late(u8, bool), 2 Lost }
        macro_rules! codes {
            ($name:ident: $($code:literal $variant:ident $(($($type:ty),+))?),*) => {
                pub enum $name { $($variant $(($($type),+))?),* }
                impl $name { getter!(code); }
            };
        }
        macro_rules! getter { () => {}; ($name:ident) => { pub fn $name(&self) -> $crate::Code {} }; }";
    assert_eq!(
        rows(source),
        ["drave::Code Late(u8, bool)", "drave::Code Lost", "drave::Code code: fn(&self) -> Self"]
    );
}

#[test]
fn moved_and_renamed_items_are_unchanged() {
    let released = "pub mod disk { pub struct File { pub len: u64 } pub fn open<P>(path: &P) -> File {} }";
    let log = "
        type Len<T = u64> = T;
        pub struct Handle { pub len: Len }
        mod open { use super::*; pub fn open<'a, Name>(name: &'a Name) -> Handle {} }
        pub use open::open;";
    let check = |server: &str, log: &str| faults(released, &items(server, log), "");
    let moves = [
        "pub mod disk { pub use store::{Handle as File, open}; }",
        "pub mod disk { pub use ::store::*; pub type File = Handle; }",
        "use store as other; pub mod disk { pub use crate::other::{self, *}; pub use other::Handle as File; }",
    ];
    assert_eq!(moves.map(|server| check(server, log).len()), [0; 3]);
    for server in ["pub use store as disk;", "pub extern crate store as disk;"] {
        assert_eq!(check(server, &format!("{log} pub use Handle as File;")), [""; 0]);
    }
    assert_eq!(
        check("pub mod disk { use store::*; }", log),
        ["missing: drave::disk::File\t", "missing: drave::disk::open\t"]
    );
}

#[test]
fn a_signature_may_accept_more_callers_but_not_fewer() {
    let with = |method: &str| format!("pub struct Log; impl Log {{ pub {method} {{}} }}");
    let pairs = [
        ("fn f(self: &Arc<Self>)", "fn f(&self)"),
        ("fn f(&mut self)", "const fn f(&self)"),
        ("fn f()", "const fn f()"),
        ("async fn f() -> u8", "fn f() -> BoxFuture<'static, u8>"),
        ("async fn f(&self) -> u8", "fn f(&self) -> LocalBoxFuture<'_, u8>"),
    ];
    for (narrow, wide) in pairs {
        assert_eq!(faults(&with(narrow), &items(&with(wide), ""), ""), [""; 0]);
        assert_eq!(faults(&with(wide), &items(&with(narrow), ""), "").len(), 1, "{wide}");
    }
}

#[test]
fn each_difference_needs_an_exception_and_each_exception_a_difference() {
    let released = "pub struct Log { pub start: i32, pub end: i32 } pub fn open() {}";
    let present = items("pub struct Log { pub start: i64 }", "");
    let expected = [
        "missing: drave::Log\t.end: i32",
        "changed: drave::Log\t.start: i32\n    now: .start: i64",
        "missing: drave::open\t",
    ];
    assert_eq!(faults(released, &present, ""), expected);
    let exceptions = "# A reason.\ndrave::Log\t.end: i32\ndrave::Log\t.start: i32\ndrave::open\n";
    assert_eq!(faults(released, &present, exceptions), [""; 0]);
    assert_eq!(faults(released, &items(released, ""), exceptions).len(), 3);
}
