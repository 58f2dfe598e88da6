//! Debian's Chromium, which its driver controls as WebDriver specifies.

use super::port::Port;
use super::process::{Running, hang_limit, poll, require};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Error, Read, Result, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use storage::disk::fault::Errno;
use storage::disk::sandbox::{Call, refuse};
use tempfile::TempDir;

const PROGRAM: &str = "/usr/bin/chromium";
/// The name of an element's id in WebDriver.
const ELEMENT: &str = "element-6066-11e4-a52e-4f735466cecf";

/// The keys without a letter.
pub const TAB: &str = "\u{e004}";
pub const ENTER: &str = "\u{e007}";

/// A browser without a window. Elements are named by XPath.
pub struct Browser {
    port: Port,
    session: String,
    /// Ends before its files are deleted.
    _driver: Running,
    files: TempDir,
}

/// Chromium aborts its requests when any network interface changes, as when a container starts. Without netlink
/// sockets it does not notice that.
fn start_driver(port: u16, log: &Path) -> Running {
    let start = || {
        // Without seccomp filters, the tests still work on a machine whose interfaces do not change.
        let _ = refuse(&[(Call::NETLINK_SOCKET, Errno::AFNOSUPPORT)]);
        Running::start(Command::new("chromedriver").arg(format!("--port={port}")), log)
    };
    // The filter applies to this thread and the processes that it starts.
    std::thread::scope(|scope| scope.spawn(start).join().unwrap())
}

impl Browser {
    pub fn start() -> Browser {
        require(&[PROGRAM, "chromedriver"]);
        let port = Port::reserve();
        let files = tempfile::tempdir().unwrap();
        let driver = start_driver(port.number(), &files.path().join("driver.log"));
        let mut browser = Browser { port, session: String::new(), _driver: driver, files };
        let profile = format!("--user-data-dir={}", browser.files.path().join("profile").display());
        let options = json!({
            "binary": PROGRAM,
            // Root needs the second option, and small containers the third one.
            "args": ["--headless=new", "--no-sandbox", "--disable-dev-shm-usage", profile],
            "prefs": { "download.default_directory": browser.files.path() },
        });
        let wanted = json!({ "capabilities": { "alwaysMatch": { "goog:chromeOptions": options } } });
        let begun = poll(|| browser.ask("POST", "/session", &wanted).ok());
        browser.session = begun.expect("a browser")["sessionId"].as_str().unwrap().to_owned();
        browser
    }

    /// A file that a page has stored.
    pub fn download(&self, name: &str) -> PathBuf {
        self.files.path().join(name)
    }

    pub fn open(&self, address: &str) {
        self.call("url", &json!({ "url": address }));
    }

    /// Runs a function body in the page.
    pub fn script(&self, body: &str) -> Value {
        self.call("execute/sync", &json!({ "script": body, "args": [] }))
    }

    /// Changes the properties of the screen, by a method of Chromium's DevTools.
    pub fn emulate(&self, method: &str, screen: &Value) {
        self.call("goog/cdp/execute", &json!({ "cmd": format!("Emulation.{method}"), "params": screen }));
    }

    /// The visible text of the page.
    pub fn text(&self) -> String {
        self.script("return document.body.innerText").as_str().unwrap_or_default().to_owned()
    }

    #[track_caller]
    pub fn wait_for(&self, text: &str) {
        let is_shown = poll(|| self.text().contains(text).then_some(()));
        assert!(is_shown.is_some(), "the page has no {text:?}:\n{}", self.text());
    }

    /// Clicks on an element once it is there.
    #[track_caller]
    pub fn click(&self, path: &str) {
        // A page can replace the element between the two requests.
        let done = poll(|| self.act(&self.find(path)?, "click", &json!({})).ok());
        assert!(done.is_some(), "cannot click on {path}:\n{}", self.text());
    }

    /// Clicks on the first link, button or choice with this text.
    #[track_caller]
    pub fn choose(&self, text: &str) {
        let kinds = "self::a or self::button or self::summary or self::option or self::label";
        self.click(&format!("//*[{kinds}][normalize-space()='{text}']"));
    }

    /// Fills in the field with this label in a part of the page.
    #[track_caller]
    pub fn fill(&self, part: &str, label: &str, value: &str) {
        let field = format!("{part}//label[starts-with(normalize-space(), '{label}')]");
        let option = format!("{field}//option[normalize-space()='{value}']");
        if self.find(&option).is_some() {
            return self.click(&option);
        }
        let done = poll(|| {
            let input = self.find(&format!("{field}/*[self::input or self::textarea]"))?;
            self.act(&input, "clear", &json!({})).ok()?;
            self.act(&input, "value", &json!({ "text": value })).ok()
        });
        assert!(done.is_some(), "cannot fill in {label:?}:\n{}", self.text());
    }

    /// Presses keys one after the other, wherever the focus is.
    pub fn press(&self, keys: &str) {
        let strokes = keys.chars().flat_map(|key| ["keyDown", "keyUp"].map(|stroke| (stroke, key)));
        let strokes: Vec<_> =
            strokes.map(|(stroke, key)| json!({ "type": stroke, "value": key.to_string() })).collect();
        let keyboard = json!({ "type": "key", "id": "keyboard", "actions": strokes });
        self.call("actions", &json!({ "actions": [keyboard] }));
    }

    /// Moves the focus with the tabulator key to a link, a button, or a field with this label.
    #[track_caller]
    pub fn tab_to(&self, name: &str) {
        const NAME: &str =
            "const at = document.activeElement; return (at.closest('label') ?? at).textContent";
        let found = (0..100).find(|_| {
            self.press(TAB);
            self.script(NAME).as_str().is_some_and(|text| text.trim() == name)
        });
        assert!(found.is_some(), "the keyboard does not reach {name:?}:\n{}", self.text());
    }

    fn find(&self, path: &str) -> Option<String> {
        let wanted = json!({ "using": "xpath", "value": path });
        let found = self.ask("POST", &format!("/session/{}/element", self.session), &wanted).ok()?;
        Some(found[ELEMENT].as_str()?.to_owned())
    }

    fn act(&self, element: &str, action: &str, body: &Value) -> Result<Value> {
        self.ask("POST", &format!("/session/{}/element/{element}/{action}", self.session), body)
    }

    #[track_caller]
    fn call(&self, command: &str, body: &Value) -> Value {
        let outcome = self.ask("POST", &format!("/session/{}/{command}", self.session), body);
        outcome.unwrap_or_else(|error| panic!("{command} {body}: {error}"))
    }

    /// Sends a command to the driver.
    fn ask(&self, method: &str, path: &str, body: &Value) -> Result<Value> {
        let port = self.port.number();
        let mut stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_read_timeout(Some(hang_limit()))?;
        let body = body.to_string();
        let len = body.len();
        write!(
            stream,
            "{method} {path} HTTP/1.1\r\nHost: localhost:{port}\r\nContent-Length: {len}\r\n\r\n{body}"
        )?;
        let mut response = BufReader::new(stream);
        let mut len = 0;
        loop {
            let mut line = String::new();
            response.read_line(&mut line)?;
            match line.trim_end().to_lowercase().split_once(':') {
                Some(("content-length", value)) => len = value.trim().parse().map_err(Error::other)?,
                Some(_) => {}
                None if line.starts_with("HTTP/") => {}
                None => break,
            }
        }
        let mut body = vec![0; len];
        response.read_exact(&mut body)?;
        let value = serde_json::from_slice::<Value>(&body)?["value"].take();
        match value["error"].as_str() {
            Some(error) => Err(Error::other(format!("{error}: {}", value["message"]))),
            None => Ok(value),
        }
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // Lets the browser remove its temporary files before it is killed with the driver.
        let _ = self.ask("DELETE", &format!("/session/{}", self.session), &json!({}));
    }
}
