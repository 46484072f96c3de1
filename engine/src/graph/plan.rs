//! The plan of a job graph: as JSON, and as a diagram in text.

use super::{JobGraph, VertexId};
use crate::channel::EdgeKind;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The plan that `--plan` prints.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Plan {
    /// The job's name.
    pub job: String,
    /// The vertices in the order of their definition.
    pub vertices: Vec<PlanVertex>,
    /// Warnings about records that a restart may lose.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// `true` if the job takes checkpoints.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub checkpoints: bool,
}

/// A vertex of a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PlanVertex {
    /// Its number.
    pub id: u32,
    /// The actor that runs it: vertices of one task share actors.
    pub task: u32,
    /// Its subtasks.
    pub parallelism: u32,
    /// `true` if it keeps this parallelism when the whole job is rescaled.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_fixed: bool,
    /// Its key groups.
    pub max_parallelism: u32,
    /// Its chained operators.
    pub operators: Vec<PlanOperator>,
    /// Its input edges.
    pub inputs: Vec<PlanInput>,
}

/// An operator of a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PlanOperator {
    /// Its name.
    pub name: String,
    /// Its kind, such as `map`.
    pub kind: String,
    /// Its uid, if the user has set one.
    pub uid: Option<String>,
}

/// An input of a vertex.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PlanInput {
    /// The producing vertex.
    pub from: u32,
    /// The kind of partitioner.
    pub kind: EdgeKind,
    /// `true` if barriers of unaligned checkpoints overtake records on this edge.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unaligned: bool,
}

impl Plan {
    pub(super) fn of(graph: &JobGraph) -> Self {
        let vertices = (0..graph.vertices.len() as u32).map(|id| {
            let vertex = &graph.vertices[id as usize];
            let operators =
                graph.shown_operators(VertexId(id)).into_iter().map(|info| PlanOperator {
                    name: info.name.clone(),
                    kind: info.kind.clone(),
                    uid: info.uid.clone(),
                });
            let inputs = graph.edges_into(VertexId(id)).map(|input| {
                let edge = &graph.edges[input.0 as usize];
                PlanInput { from: edge.from.0, kind: edge.kind, unaligned: graph.overtakes(input) }
            });

            PlanVertex {
                id,
                task: vertex.task.0,
                parallelism: graph.parallelism(VertexId(id)),
                is_fixed: graph.fixed.contains(&VertexId(id)),
                max_parallelism: graph.max_parallelism(VertexId(id)),
                operators: operators.collect(),
                inputs: inputs.collect(),
            }
        });

        Plan {
            job: graph.name.clone(),
            vertices: vertices.collect(),
            warnings: graph.warnings(),
            checkpoints: graph.settings.checkpoints.is_some(),
        }
    }

    /// Returns the plan as indented JSON.
    pub fn to_json(&self) -> String {
        serde_json::to_string_pretty(self).expect("a plan has only strings and numbers")
    }
}

impl fmt::Display for Plan {
    /// Draws a box for each vertex, with its inputs above it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.job)?;

        for vertex in &self.vertices {
            for input in &vertex.inputs {
                let unaligned = if input.unaligned { ", unaligned" } else { "" };
                writeln!(f, "      |  {} from [{}]{unaligned}", input.kind, input.from)?;
            }
            if !vertex.inputs.is_empty() {
                writeln!(f, "      v")?;
            }

            let names: Vec<&str> =
                vertex.operators.iter().map(|operator| operator.name.as_str()).collect();
            let text = format!("[{}] {}  x{}", vertex.id, names.join(" -> "), vertex.parallelism);
            // Count characters, not bytes, because a name may have letters beyond ASCII.
            let line = "-".repeat(text.chars().count() + 2);
            writeln!(f, "  +{line}+\n  | {text} |\n  +{line}+")?;
        }

        for warning in &self.warnings {
            writeln!(f, "warning: {warning}")?;
        }
        Ok(())
    }
}
