//! The pages of the console in a browser: each task that people have every day.

mod backups;
mod changes;
mod lists;
mod mirrors;
mod nodes;
mod records;
mod single_sign_on;
mod tables;
mod teams;

use super::api::{AUTHORIZER, Visitor, with_console};
use crate::support::browser::Browser;
use crate::support::cluster::Cluster;
use crate::support::process::{poll, wait_until};
use crate::support::wire::{Wire, batch_at, timestamp};
use serde_json::{Value, json};

/// Pages show this age of records in days.
const AGE_MS: i64 = 5 * 86_400_000;
/// Text that would run a script if it became a part of the page, and a number that browsers round.
const RECORD: &str = r#"{"id":9223372036854775807,"name":"<img src=x onerror=document.title='run'>"}"#;

/// A node with the topic `orders`, and a browser that has opened the link in its log.
struct Site {
    browser: Browser,
    cluster: Cluster,
    user: Visitor,
}

impl Site {
    fn open() -> Site {
        Site::of(with_console(1, &AUTHORIZER))
    }

    fn of((mut cluster, page): (Cluster, Visitor)) -> Site {
        let browser = Browser::start();
        let screen = json!({ "width": 1280, "height": 900, "deviceScaleFactor": 1, "mobile": false });
        browser.emulate("setDeviceMetricsOverride", &screen);
        cluster.begin();
        page.wait();
        let mut site = Site { browser, user: page.with_link(cluster.node(1)), cluster };
        site.wire().create_topic("orders", 1);
        site.browser.open(&page.link(site.cluster.node(1)));
        site.browser.wait_for("Total lag");
        site
    }

    fn drave(&self, line: &str) {
        self.user.drave(line, "", true);
    }

    fn wire(&mut self) -> Wire {
        Wire::connect(&self.cluster.node(1).address())
    }

    fn produce(&mut self, values: &[&str]) {
        let mut wire = self.wire();
        for value in values {
            wire.produce("orders", 0, batch_at(timestamp() - AGE_MS, value.as_bytes())).unwrap();
        }
    }

    fn go(&self, page: &str) {
        self.browser.script(&format!("location.hash = '#/{page}'"));
    }

    /// Fills in the form of a change, and confirms its plan.
    #[track_caller]
    fn change(&self, title: &str, fields: &[(&str, &str)]) -> String {
        self.browser.choose(title);
        for (label, value) in fields {
            self.browser.fill("//dialog", label, value);
        }
        self.browser.choose("Show the plan");
        self.confirm("Done")
    }

    /// Confirms the plan, and returns the text of the page once it shows `outcome`.
    #[track_caller]
    fn confirm(&self, outcome: &str) -> String {
        self.browser.click("//form[@class='plan']/pre");
        self.browser.script("document.querySelector('.plan [type=checkbox]')?.click()");
        self.browser.click("//form[@class='plan']//button[contains(@class, 'primary')]");
        self.browser.wait_for(outcome);
        let text = self.browser.text();
        self.browser.choose("Close");
        text
    }

    fn export(&self, topic: &str, records: usize) -> Vec<String> {
        self.browser.choose("Export");
        let text =
            || std::fs::read_to_string(self.browser.download(&format!("{topic}.jsonl"))).unwrap_or_default();
        wait_until("the records are in a file", || text().lines().count() == records);
        text().lines().map(str::to_owned).collect()
    }

    /// Waits for a row with these cells, by the titles of their columns. `*` stands for any beginning.
    #[track_caller]
    fn await_row(&self, name: &str, cells: &[(&str, &str)]) {
        let script = format!(
            "const row = [...document.querySelectorAll('tbody tr')].find((row) => row.textContent.startsWith({name:?}));
            return Object.fromEntries([...(row?.cells ?? [])].map((cell) => [cell.dataset.title, cell.textContent]))"
        );
        let has = |row: &Value, (title, text): &(&str, &str)| match text.strip_prefix('*') {
            Some(end) => row[title].as_str().is_some_and(|cell| cell.ends_with(end)),
            None => row[title] == *text,
        };
        let row =
            poll(|| Some(self.browser.script(&script)).filter(|row| cells.iter().all(|cell| has(row, cell))));
        assert!(row.is_some(), "no row {name} has {cells:?}:\n{}", self.browser.text());
    }

    fn first_name(&self) -> Value {
        self.browser.script("return document.querySelector('td').textContent")
    }

    #[track_caller]
    fn assert_absent(&self, texts: &[&str]) {
        let page = self.browser.text();
        assert!(!texts.iter().any(|text| page.contains(text)), "the page has one of {texts:?}:\n{page}");
    }

    #[track_caller]
    fn assert_on_screen(&self, selector: &str) {
        let corner = format!(
            "const {{ right, bottom }} = document.querySelector('{selector}').getBoundingClientRect()"
        );
        let fits =
            self.browser.script(&format!("{corner}; return right <= innerWidth && bottom <= innerHeight"));
        assert_eq!(fits, true, "{selector}");
    }
}
