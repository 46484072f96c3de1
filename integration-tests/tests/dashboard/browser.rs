//! A real browser without a window, driven over WebDriver.

use fantoccini::{Client, ClientBuilder, Locator};
use hyper_util::client::legacy::connect::HttpConnector;
use integration_tests::ports;
use integration_tests::processes::Running;
use integration_tests::this_test::skip;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// The longest wait for something to appear on a page.
const PATIENCE: Duration = Duration::from_secs(40);

/// The arguments of the browser: it calls nobody but the tests' own servers.
const ARGUMENTS: [&str; 9] = [
    "--headless=new",
    "--no-sandbox",
    "--disable-dev-shm-usage",
    "--disable-gpu",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-first-run",
    "--window-size=1300,900",
];

/// Notes whether the next click misses the elements of a selector, and keeps such a click from having any effect.
const WATCH_CLICK: &str = "
    const [selector] = arguments;
    window.hasMissed = true;
    const watch = (event) => {
        window.hasMissed = !event.target.closest(selector);
        if (!window.hasMissed) return;
        event.preventDefault();
        event.stopPropagation();
    };
    addEventListener('click', watch, { capture: true, once: true });";

/// Marks the button or link with a text, in the open dialog if there is one. Returns `true` if there is one that can be pressed.
const MARK_BY_TEXT: &str = "
    const [text] = arguments;
    document.querySelector('[data-wanted]')?.removeAttribute('data-wanted');
    const all = (document.querySelector('dialog[open]') ?? document).querySelectorAll('button:enabled, a, summary');
    const found = [...all].find((one) => one.checkVisibility() && (one.ariaLabel ?? one.textContent).trim() === text);
    found?.setAttribute('data-wanted', '');
    found?.scrollIntoView({ block: 'center' });
    return found != null";

/// A page in the browser.
pub struct Page(pub Client);

/// Runs a test in a new browser. Skips it with a word where the machine has no `chromedriver`.
pub fn run<F: Future<Output = ()>>(test: impl FnOnce(Page) -> F) {
    let Some((_driver, port)) = start_driver() else {
        skip("the dashboard", "install chromium and chromium-driver");
        return;
    };
    let runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = { runtime }.enable_all().build().expect("a runtime");
    let client = runtime.block_on(connect(port));
    // The browser would outlive its driver, so it is closed after a failure, too.
    let run = || runtime.block_on(test(Page(client.clone())));
    let result = catch_unwind(AssertUnwindSafe(run));
    let closed = runtime.block_on(client.close());
    result.unwrap_or_else(|panic| resume_unwind(panic));
    closed.expect("the browser ends");
}

/// Starts `chromedriver`, and returns it with its port; `None` if it isn't installed.
fn start_driver() -> Option<(Running, u16)> {
    // With port 0, it takes one that is free for IPv6, and exits if a connection has that port for IPv4.
    let port = ports::lease();
    let mut driver = Command::new("chromedriver");
    let driver = driver.arg(format!("--port={port}")).stdout(Stdio::piped()).spawn();
    let mut driver = Running(driver.ok()?);

    let said = BufReader::new(driver.0.stdout.take().expect("it is piped"));
    let has_started = said.lines().map_while(Result::ok).any(|line| line.contains("successfully"));
    assert!(has_started, "chromedriver listens at port {port}");
    Some((driver, port))
}

/// Starts a browser through the driver at this port.
async fn connect(port: u16) -> Client {
    let options = serde_json::json!({ "args": ARGUMENTS });
    let capabilities = [("goog:chromeOptions".to_owned(), options)];
    ClientBuilder::new(HttpConnector::new())
        .capabilities(capabilities.into_iter().collect())
        .connect(&format!("http://127.0.0.1:{port}"))
        .await
        .expect("the browser starts")
}

impl Page {
    /// Opens a view of the dashboard at this address.
    pub async fn open(&self, address: SocketAddr, view: &str) {
        let url = format!("http://localhost:{}/{view}", address.port());
        self.0.goto(&url).await.expect("the page loads");
    }

    /// Runs a script and returns what it returns.
    pub async fn run(&self, script: &str) -> serde_json::Value {
        let result = self.0.execute(script, Vec::new()).await;
        result.unwrap_or_else(|error| panic!("{script}: {error}"))
    }

    /// Returns the text that a reader sees.
    pub async fn text(&self) -> String {
        let text = self.run("return document.body.innerText").await;
        text.as_str().unwrap_or_default().to_owned()
    }

    /// Waits until the page shows a text.
    pub async fn shows(&self, wanted: &str) -> String {
        self.shows_times(wanted, 1).await
    }

    /// Waits until the page has a text at least this often, and returns all of its text.
    pub async fn shows_times(&self, wanted: &str, times: usize) -> String {
        let read =
            async || Some(self.text().await).filter(|text| text.matches(wanted).count() >= times);
        self.wait_for(&format!("no '{wanted}'"), read).await
    }

    /// Waits until an expression is true.
    pub async fn until(&self, expression: &str) {
        let script = format!("return Boolean({expression})");
        let check = async || (self.run(&script).await == true).then_some(());
        self.wait_for(&format!("not {expression}"), check).await;
    }

    /// Clicks the button or link that has this text, as soon as there is one.
    pub async fn press(&self, text: &str) {
        let click = async || {
            let is_marked = self.0.execute(MARK_BY_TEXT, vec![text.into()]).await;
            let is_marked = is_marked.expect("the page runs scripts") == true;
            (is_marked && self.try_click("[data-wanted]").await).then_some(())
        };
        self.wait_for(&format!("no button '{text}'"), click).await;
    }

    /// Repeats an attempt until it has a result. After too long, it fails with the complaint and the text of the page.
    async fn wait_for<T>(&self, complaint: &str, attempt: impl AsyncFn() -> Option<T>) -> T {
        let began = Instant::now();
        loop {
            if let Some(found) = attempt().await {
                return found;
            }
            assert!(began.elapsed() < PATIENCE, "{complaint} in:\n{}", self.text().await);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Replaces the text of a field, or of the editor.
    pub async fn replace(&self, selector: &str, text: &str) {
        const SELECT_ALL: &str = "\u{e009}a\u{e000}";
        self.type_into(selector, SELECT_ALL).await;
        let pasted = "document.execCommand('insertText', false, arguments[0])";
        self.0.execute(pasted, vec![text.into()]).await.expect("the page runs scripts");
    }

    /// Changes the width of the window.
    pub async fn resize(&self, width: u32) {
        let resized = self.0.set_window_size(width, 900).await;
        resized.expect("it has a size");
    }

    /// Checks that a view needs no scrolling to the side.
    pub async fn fits(&self, view: &str) {
        let wide = "return document.documentElement.scrollWidth - innerWidth";
        let beyond = self.run(wide).await.as_f64().unwrap_or(f64::NAN);
        assert!(beyond <= 1.0, "{view} is {beyond} px wider than the window");
    }

    /// Saves a picture of the page in the folder that `TIDEGATE_SCREENSHOTS` names, if it is set.
    pub async fn save_picture(&self, name: &str) {
        if let Ok(folder) = std::env::var("TIDEGATE_SCREENSHOTS") {
            let picture = self.0.screenshot().await.expect("it takes one");
            std::fs::write(format!("{folder}/{name}.png"), picture).expect("the folder exists");
        }
    }

    /// Clicks the first element that a selector finds, as soon as there is one. Repeats a click that misses, because elements
    /// move when new figures arrive.
    pub async fn click(&self, selector: &str) {
        let began = Instant::now();
        while !self.try_click(selector).await {
            assert!(began.elapsed() < PATIENCE, "each click misses {selector}");
            println!("a click has missed {selector}");
        }
    }

    /// Clicks once. Returns `false` if the click has missed the element.
    async fn try_click(&self, selector: &str) -> bool {
        let found = self.0.wait().at_most(PATIENCE).for_element(Locator::Css(selector));
        let found = found.await.unwrap_or_else(|error| panic!("{selector}: {error}"));
        let watches = self.0.execute(WATCH_CLICK, vec![selector.into()]).await;
        watches.expect("the page runs scripts");
        // A box of the graph is a group, whose middle WebDriver may take for covered.
        if let Err(error) = found.click().await {
            let script = format!(
                "document.querySelector('{selector}').dispatchEvent(new MouseEvent('click', {{bubbles: true, cancelable: true}}))"
            );
            self.run(&script).await;
            println!("{selector} was clicked by a script: {error}");
        }
        self.run("return window.hasMissed === true").await == false
    }

    /// Lets the page fetch new samples of records, as the first ones may be empty.
    pub async fn keep_looking(&self) {
        self.shows("Keep looking").await;
        self.click(".tools > label > input[type=checkbox]").await;
    }

    /// Loads the page again until it shows a text, for views that ask only once.
    pub async fn shows_after_reload(&self, wanted: &str) -> String {
        let began = Instant::now();
        loop {
            if let Ok(text) = tokio::time::timeout(Duration::from_secs(2), self.shows(wanted)).await
            {
                return text;
            }
            assert!(began.elapsed() < PATIENCE, "no '{wanted}' in:\n{}", self.text().await);
            self.0.refresh().await.expect("the page loads");
        }
    }

    /// Types into a field.
    pub async fn type_into(&self, selector: &str, text: &str) {
        let found = self.0.wait().at_most(PATIENCE).for_element(Locator::Css(selector)).await;
        let field = found.unwrap_or_else(|error| panic!("{selector}: {error}"));
        field.send_keys(text).await.expect("it takes text");
    }
}
