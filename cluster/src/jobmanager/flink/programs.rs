//! The routes for stored programs. Flink calls them jars; in Tidegate, they are executables.

use super::configuration::JobConfiguration;
use super::query::Options;
use super::view::now;
use super::{Answer, FlinkError, body, local_path, ok};
use crate::jobmanager::http::{Caller, Entry, Failure, IGNORED_SETTINGS, name_ignored, routes};
use crate::jobmanager::jobs::logs::Logs;
use crate::jobmanager::jobs::orders::check_id;
use crate::jobmanager::jobs::plans::{fit_to_plan, plan_of};
use crate::jobmanager::jobs::requests::request_with_id;
use crate::jobmanager::jobs::scripts::check_script;
use crate::jobmanager::jobs::start::add_job;
use crate::jobmanager::programs::routes::{check_accepts_programs, share};
use crate::jobmanager::state::{ArtifactError, Cluster, ProgramStore};
use crate::registry::{Command, HistoryKind, Origin, Program};
use actix_multipart::Multipart;
use actix_web::web::{Bytes, Data, Path, ReqData};
use actix_web::{HttpResponse, ResponseError};
use futures_util::TryStreamExt;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tidegate_actors::cluster_client::JobSpec;
use tidegate_actors::runner::random_id;
use tidegate_engine::graph::Plan;

pub(super) const ROUTES: &[Entry] = routes! {
    /// Lists the stored programs.
    GET(Read) "/jars" => list;
    /// Stores a program, from the field jarfile of a form.
    POST(Manage) "/jars/upload" => upload, takes_form();
    /// Removes a stored program.
    DELETE(Manage) "/jars/{id}" => delete_program;
    /// Returns the graph of a stored program.
    POST(Start) "/jars/{id}/plan" => plan, takes::<StartOptions>(), asks::<StartOptions>();
    /// Returns the graph of a stored program.
    GET(Start) "/jars/{id}/plan" => plan, asks::<StartOptions>();
    /// Starts a stored program as a job.
    POST(Start) "/jars/{id}/run" => run, takes::<StartOptions>(), asks::<StartOptions>();
};

async fn list(cluster: Data<Cluster>) -> Answer {
    let entry = |(id, Program { name, uploaded, .. }): (&String, &Program)| json!({ "id": id, "name": name, "uploaded": uploaded, "entry": [] });
    let files: Value = cluster.replica.read(|state| state.programs.iter().map(entry).collect());
    ok(json!({ "address": cluster.settings.url, "files": files }))
}

/// Returns the file name of an untrusted path, with safe characters only.
fn file_name(name: Option<&str>) -> String {
    let name = name.unwrap_or_default().rsplit(['/', '\\']).next().unwrap_or_default();
    let safe = |c: &char| c.is_ascii_alphanumeric() || "-_.".contains(*c);
    let name: String = name.chars().filter(safe).take(100).collect();
    let name = name.trim_start_matches('.');
    if name.is_empty() { "program".to_owned() } else { name.to_owned() }
}

fn to_flink_error(error: ArtifactError) -> FlinkError {
    FlinkError { status: error.status_code(), text: error.to_string() }
}

async fn upload(
    mut form: Multipart,
    cluster: Data<Cluster>,
    programs: Data<ProgramStore>,
) -> Answer {
    let broken = |error: actix_multipart::MultipartError| FlinkError::bad(error.to_string());
    check_accepts_programs(&cluster).map_err(to_flink_error)?;

    while let Some(field) = form.try_next().await.map_err(broken)? {
        let disposition = field.content_disposition();
        if disposition.and_then(|d| d.get_name()) != Some("jarfile") {
            continue;
        }

        let name = file_name(disposition.and_then(|d| d.get_filename()));
        let artifact = programs
            .store(None, field.map_err(|error| error.to_string()))
            .await
            .map_err(|error| FlinkError::bad(error.to_string()))?;
        share(cluster.clone(), programs, artifact.clone()).await;

        // Two programs may have the same name.
        let id = format!("{}_{name}", random_id());
        let program = Program { name, artifact, uploaded: now() };
        cluster.change(Command::Store { id: id.clone(), program }).await?;
        return ok(json!({ "filename": id, "status": "success" }));
    }

    Err(FlinkError::bad("Exactly 1 file must be sent, received 0: name the field 'jarfile'."))
}

fn find(cluster: &Cluster, id: &str) -> Result<Program, FlinkError> {
    cluster.replica.read(|state| state.programs.get(id).cloned()).ok_or_else(|| {
        FlinkError::missing(format!("File {id} does not exist in the upload folder."))
    })
}

async fn delete_program(id: Path<String>, cluster: Data<Cluster>) -> Answer {
    find(&cluster, &id)?;
    let id = id.into_inner();
    cluster.change(Command::Discard { id }).await?;
    ok(json!({}))
}

/// The options for the start of a program. As in Flink, most are accepted in the body and in the query.
#[derive(Default, Deserialize, JsonSchema)]
struct StartOptions {
    #[serde(rename = "programArgsList")]
    arguments: Option<Vec<String>>,
    /// The arguments, with spaces between them.
    #[serde(rename = "programArgs", alias = "program-args")]
    line: Option<String>,
    /// The arguments, with commas between them.
    #[serde(rename = "programArg")]
    list: Option<String>,
    /// The parallelism of the job.
    parallelism: Option<u32>,
    /// The savepoint from which it starts.
    #[serde(rename = "savepointPath")]
    savepoint: Option<String>,
    /// Drops the state of operators that the program doesn't have.
    #[serde(rename = "allowNonRestoredState")]
    allow: Option<bool>,
    /// The id of the new job, 32 hexadecimal digits. A client that repeats a request with it starts one job.
    #[serde(rename = "jobId")]
    job: Option<String>,
    #[serde(rename = "flinkConfiguration")]
    #[schemars(with = "Option<BTreeMap<String, String>>")]
    configuration: Option<BTreeMap<String, Value>>,
}

impl StartOptions {
    /// Reads the options of a request. Those in the body have priority.
    fn read(query: StartOptions, bytes: &Bytes) -> Result<Self, FlinkError> {
        let body: StartOptions = body(bytes)?;
        Ok(StartOptions {
            arguments: body.arguments.or(query.arguments),
            line: body.line.or(query.line),
            list: body.list.or(query.list),
            parallelism: body.parallelism.or(query.parallelism),
            savepoint: body.savepoint.or(query.savepoint),
            allow: body.allow.or(query.allow),
            job: body.job.or(query.job),
            configuration: body.configuration,
        })
    }

    /// Returns the arguments of the program.
    fn command_line(self, configuration: &JobConfiguration) -> Vec<String> {
        let list = self.list.map(|list| list.split(',').map(str::to_owned).collect());
        let line = self.line.map(|line| line.split_whitespace().map(str::to_owned).collect());
        let mut arguments: Vec<String> = self.arguments.or(list).or(line).unwrap_or_default();

        if let Some(parallelism) = self.parallelism {
            arguments.extend(["--parallelism".to_owned(), parallelism.to_string()]);
        }
        let savepoint = self.savepoint.filter(|path| !path.is_empty());
        if let Some(savepoint) = savepoint.or_else(|| configuration.savepoint.clone()) {
            arguments.extend(["--restore".to_owned(), local_path(savepoint)]);
        }
        if self.allow.or(configuration.allow) == Some(true) {
            arguments.push("--allow-non-restored-state".to_owned());
        }
        arguments
    }
}

/// A stored program with the options of a request, as a job.
struct StartRequest {
    spec: JobSpec,
    /// The id from the client, or a new one.
    job: String,
    configuration: JobConfiguration,
}

impl StartRequest {
    fn new(
        cluster: &Cluster,
        program: &str,
        query: StartOptions,
        bytes: &Bytes,
    ) -> Result<Self, FlinkError> {
        let mut options = StartOptions::read(query, bytes)?;
        let configuration =
            JobConfiguration::new(options.configuration.take().unwrap_or_default())?;

        let job = options.job.take();
        if let Some(id) = &job {
            check_id("jobId", id)?;
        }

        Ok(StartRequest {
            spec: JobSpec {
                artifact: find(cluster, program)?.artifact,
                environment: vec![configuration.as_variable()],
                arguments: options.command_line(&configuration),
                ..JobSpec::default()
            },
            job: job.map_or_else(random_id, |id| id.to_lowercase()),
            configuration,
        })
    }

    /// Returns the plan of the job. An older program runs without the settings that it doesn't know.
    async fn plan(&mut self, logs: &Logs) -> Result<Plan, Failure> {
        match plan_of(logs, &self.spec).await {
            Err(refusal) if self.configuration.ignore_later_settings(&refusal.to_string()) => {
                self.spec.environment = vec![self.configuration.as_variable()];
                plan_of(logs, &self.spec).await
            }
            plan => plan,
        }
    }
}

async fn plan(
    id: Path<String>,
    Options(query): Options<StartOptions>,
    bytes: Bytes,
    caller: ReqData<Caller>,
    cluster: Data<Cluster>,
    programs: Data<ProgramStore>,
    logs: Data<Logs>,
) -> Answer {
    let mut start = StartRequest::new(&cluster, &id, query, &bytes)?;
    check_script(&cluster, &programs, caller.may, &start.spec).await?;
    let plan = start.plan(&logs).await?;
    ok(json!({ "plan": super::jobs::plan_nodes(&start.job, &plan.job, &plan.vertices) }))
}

/// Rejects the id of an existing job. As in Flink, this tells a client that its earlier request has arrived.
fn check_is_new(cluster: &Cluster, job: &str) -> Result<(), FlinkError> {
    let has_ended =
        match cluster.replica.read(|state| state.jobs.get(job).map(|job| job.end.is_some())) {
            None => return Ok(()),
            Some(true) => " and has ended",
            Some(false) => "",
        };
    Err(FlinkError::bad(format!(
        "org.apache.flink.runtime.client.DuplicateJobSubmissionException: job {job} has already been submitted{has_ended}"
    )))
}

async fn run(
    id: Path<String>,
    Options(query): Options<StartOptions>,
    bytes: Bytes,
    caller: ReqData<Caller>,
    cluster: Data<Cluster>,
    programs: Data<ProgramStore>,
    logs: Data<Logs>,
) -> Answer {
    let mut start = StartRequest::new(&cluster, &id, query, &bytes)?;
    check_is_new(&cluster, &start.job)?;
    check_script(&cluster, &programs, caller.may, &start.spec).await?;

    let plan = start.plan(&logs).await?;
    let StartRequest { mut spec, job, configuration } = start;
    fit_to_plan(&mut spec, &plan);

    // A repeated request may have submitted the job in the meantime.
    check_is_new(&cluster, &job)?;
    let request = request_with_id(HistoryKind::Submission, &caller, &job, &spec);
    add_job(&cluster, &programs, caller.may, request, spec, Origin::Arguments).await?;

    let mut response = HttpResponse::Ok().json(json!({ "jobid": job, "applicationId": job }));
    if !configuration.ignored.is_empty() {
        let names = configuration.ignored.join(", ");
        tracing::info!(job, "ignoring settings that Tidegate does not support: {names}");
        name_ignored(response.headers_mut(), IGNORED_SETTINGS, &names);
    }
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_leads_nowhere_else() {
        for (given, kept) in [
            ("job", "job"),
            ("../../etc/passwd", "passwd"),
            ("..\\..\\x.jar", "x.jar"),
            ("/", "program"),
            (".bashrc", "bashrc"),
            ("a b;\u{0}c", "abc"),
        ] {
            assert_eq!(file_name(Some(given)), kept, "{given:?}");
        }
        assert_eq!(file_name(None), "program");
    }
}
