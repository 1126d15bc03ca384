import * as z from "zod";
import { convertMetaToSchemaExtensions } from "../../config/fields/json_schema.ts";
import { version } from "../../base/version.ts";
import { epochPattern } from "./operation_parts.ts";
import { type Operation, operations, problemType, type ResponseSpec, type SchemaName } from "./operations.ts";
import { schemas } from "./schemas.ts";

type Json = Record<string, unknown>;

/** Builds the OpenAPI 3.1 document from the table of operations and their schemas. */
export function buildOpenApi(): Json {
  const paths: Record<string, Json> = {};
  for (const operation of operations) {
    paths[operation.path] ??= {};
    paths[operation.path]![operation.method.toLowerCase()] = toOpenApiOperation(operation);
  }
  return {
    openapi: "3.1.0",
    info: {
      title: "epochd",
      version,
      description:
        "Configures and hot restarts the Envoys of one supervisor. The unix socket needs no authentication. " +
        "Over TCP, clients authenticate with an API key or a client certificate.",
      license: { name: "Apache-2.0", identifier: "Apache-2.0" },
    },
    servers: [{ url: "/" }],
    security: [{ key: [] }, { certificate: [] }, {}],
    paths,
    components: {
      schemas: Object.fromEntries(Object.entries(schemas).map(([name, schema]) => [name, toJsonSchema(schema)])),
      securitySchemes: {
        key: { type: "http", scheme: "bearer", description: "an API key created by `epochd key create`" },
        certificate: { type: "mutualTLS" },
      },
    },
  };
}

function toJsonSchema(schema: z.core.$ZodType): Json {
  const { $schema: _, ...json } = z.toJSONSchema(schema, {
    io: "input",
    unrepresentable: "any",
    override: ({ zodSchema, jsonSchema }) => convertMetaToSchemaExtensions(jsonSchema, z.globalRegistry.get(zodSchema)),
  });
  return json;
}

function toOpenApiOperation(
  { id, summary, role, query = {}, headers = [], path, body, stream, responses }: Operation,
): Json {
  const parameters = [
    ...[...path.matchAll(/\{(\w+)\}/g)].map(([, name]) => ({
      name,
      in: "path",
      required: true,
      schema: { type: "string", ...(name === "epoch" ? { pattern: epochPattern.source } : { minLength: 1 }) },
    })),
    ...Object.entries(query).map(([name, parameter]) => ({
      name,
      in: "query",
      description: parameter.description,
      schema: "choices" in parameter
        ? { type: "string", enum: parameter.choices, default: parameter.default }
        : { type: "string", pattern: parameter.pattern },
    })),
    ...headers.map((name) => ({ name, in: "header", ...headerDefinitions[name] })),
  ];
  const describedResponses = Object.entries({ ...responses, ...commonResponses }).map((
    [status, response],
  ) => [status, toOpenApiResponse(response)]);
  return {
    operationId: id,
    summary,
    "x-role": role,
    ...(parameters.length === 0 ? {} : { parameters }),
    ...(body === undefined ? {} : {
      requestBody: {
        required: body.required,
        content: Object.fromEntries(body.types.map((type) => [type, { schema: schemaRef(body.schema) }])),
      },
    }),
    ...(stream === undefined ? {} : { requestBody: { required: true, content: { [stream.type]: {} } } }),
    responses: Object.fromEntries(describedResponses),
  };
}

/** Error responses that any operation can return, from the HTTP server or from authentication. */
const commonResponses: Readonly<Record<number, ResponseSpec>> = {
  ...Object.fromEntries(
    ([
      [400, "malformed request or invalid parameter"],
      [401, "missing or unknown key or certificate"],
      [403, "the client's role does not allow this operation"],
      [
        413,
        "the body is too large",
      ],
      [431, "the request headers are too large"],
      [503, "the API is shutting down or overloaded"],
    ] as const)
      .map(([status, description]) => [status, { description, schema: "Problem", type: problemType }] as const),
  ),
};

const headerDefinitions: Readonly<Record<NonNullable<Operation["headers"]>[number], Json>> = {
  "epochd-signature": {
    description: "the minisign signature file in base64; required if binary_public_keys is set",
    schema: { type: "string", maxLength: 8192 },
  },
  "if-match": {
    description: "ETags; the request is applied only if one of them matches the current state",
    schema: { type: "string" },
  },
  "if-none-match": {
    description: "ETags; returns 304 if one of them matches the current state",
    schema: { type: "string" },
  },
  "idempotency-key": {
    description: "a repeated request with the same key starts nothing and returns the outcome of the first",
    schema: { type: "string", minLength: 1, maxLength: 255 },
  },
  "last-event-id": { description: "resume the stream after this event", schema: { type: "string" } },
};

function toOpenApiResponse({ description, schema, type }: ResponseSpec): Json {
  if (type === undefined) return { description };
  const shape = schema === undefined
    ? (type.includes("json") ? { type: "object" } : { type: "string" })
    : schemaRef(schema);
  return { description, content: { [type]: { schema: shape } } };
}

function schemaRef(name: SchemaName): Json {
  return { $ref: `#/components/schemas/${name}` };
}
