//! The pages of the console, with their scripts and styles. They are part of the program.

use super::PAGES;
use super::error::ConsoleError;
use crate::http::{HttpResponse, with_type};
use hyper::header::{CACHE_CONTROL, ETAG, HeaderValue, LOCATION};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};

struct PageFile {
    /// Below `/console/`.
    path: &'static str,
    kind: &'static str,
    text: &'static str,
}

const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";

const FILES: &[PageFile] = &[
    PageFile { path: "", kind: HTML, text: include_str!("page/index.html") },
    PageFile { path: "console.css", kind: CSS, text: include_str!("page/console.css") },
    PageFile { path: "icon.svg", kind: "image/svg+xml", text: include_str!("page/icon.svg") },
    PageFile { path: "access.js", kind: SCRIPT, text: include_str!("page/access.js") },
    PageFile { path: "api.js", kind: SCRIPT, text: include_str!("page/api.js") },
    PageFile { path: "backups.js", kind: SCRIPT, text: include_str!("page/backups.js") },
    PageFile { path: "balancing.js", kind: SCRIPT, text: include_str!("page/balancing.js") },
    PageFile { path: "changes.js", kind: SCRIPT, text: include_str!("page/changes.js") },
    PageFile { path: "chart.js", kind: SCRIPT, text: include_str!("page/chart.js") },
    PageFile { path: "conditions.js", kind: SCRIPT, text: include_str!("page/conditions.js") },
    PageFile { path: "console.js", kind: SCRIPT, text: include_str!("page/console.js") },
    PageFile { path: "content.js", kind: SCRIPT, text: include_str!("page/content.js") },
    PageFile { path: "dom.js", kind: SCRIPT, text: include_str!("page/dom.js") },
    PageFile { path: "editor.js", kind: SCRIPT, text: include_str!("page/editor.js") },
    PageFile { path: "format.js", kind: SCRIPT, text: include_str!("page/format.js") },
    PageFile { path: "group.js", kind: SCRIPT, text: include_str!("page/group.js") },
    PageFile { path: "groups.js", kind: SCRIPT, text: include_str!("page/groups.js") },
    PageFile { path: "iceberg.js", kind: SCRIPT, text: include_str!("page/iceberg.js") },
    PageFile { path: "mirrors.js", kind: SCRIPT, text: include_str!("page/mirrors.js") },
    PageFile { path: "nodes.js", kind: SCRIPT, text: include_str!("page/nodes.js") },
    PageFile { path: "overview.js", kind: SCRIPT, text: include_str!("page/overview.js") },
    PageFile { path: "queues.js", kind: SCRIPT, text: include_str!("page/queues.js") },
    PageFile { path: "records.js", kind: SCRIPT, text: include_str!("page/records.js") },
    PageFile { path: "schemas.js", kind: SCRIPT, text: include_str!("page/schemas.js") },
    PageFile { path: "search.js", kind: SCRIPT, text: include_str!("page/search.js") },
    PageFile { path: "settings.js", kind: SCRIPT, text: include_str!("page/settings.js") },
    PageFile { path: "table.js", kind: SCRIPT, text: include_str!("page/table.js") },
    PageFile { path: "topic.js", kind: SCRIPT, text: include_str!("page/topic.js") },
    PageFile { path: "topics.js", kind: SCRIPT, text: include_str!("page/topics.js") },
];

/// `path` follows the `prefix` in the browser's address bar.
pub fn serve(head: &Parts, prefix: &str, path: &str) -> Result<HttpResponse, ConsoleError> {
    if ![Method::GET, Method::HEAD].contains(&head.method) {
        return Err(ConsoleError::Method);
    }
    let Some(path) = path.strip_prefix(PAGES) else {
        let target = match path {
            "" => format!("{prefix}{PAGES}"),
            // Relative, so that it also works behind a proxy that this node does not know.
            "/" | "/console" => format!(".{PAGES}"),
            _ => return Err(ConsoleError::NotFound),
        };
        let mut redirect = with_type(HTML, StatusCode::PERMANENT_REDIRECT, "");
        redirect
            .headers_mut()
            .insert(LOCATION, HeaderValue::try_from(target).map_err(|_| ConsoleError::Bug)?);
        return Ok(redirect);
    };
    let file = FILES.iter().find(|file| file.path == path).ok_or(ConsoleError::NotFound)?;
    let tag = format!("\"{:08x}\"", crc32c::crc32c(file.text.as_bytes()));
    let is_known = head.headers.get("if-none-match").is_some_and(|known| known.as_bytes() == tag.as_bytes());
    let mut response = if is_known {
        with_type(file.kind, StatusCode::NOT_MODIFIED, "")
    } else {
        with_type(file.kind, StatusCode::OK, file.text)
    };
    let headers = response.headers_mut();
    headers.insert(ETAG, HeaderValue::try_from(tag).map_err(|_| ConsoleError::Bug)?);
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn each_file_is_served() {
        let folder = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/src/console/page")).unwrap();
        assert_eq!(folder.count(), FILES.len());
        for file in FILES.iter().filter(|file| file.kind == SCRIPT) {
            let imports = file.text.lines().filter_map(|line| line.rsplit_once(" from \"./"));
            for name in imports.map(|(_, name)| name.trim_end_matches("\";")) {
                assert!(FILES.iter().any(|file| file.path == name), "{} imports {name}", file.path);
            }
        }
    }
}
