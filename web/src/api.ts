// The HTTP API, typed by route from the OpenAPI description.
//
//   const { task } = await get("tasks/{id}", { id, omit_payload: true });
//   await post("queues/{name}:pause", { name, request_id });
//
// Parameters that the route names go into the path. The others form the query of a GET or DELETE, or the body of a POST or PUT.

import { type ApiRequest, send } from "./http";
import type { paths } from "./schema";

type Method = "get" | "post" | "put" | "delete";
type JSONOf<T> = T extends { content: { "application/json": infer Body } } ? Body : unknown;
type OrNothing<T> = [NonNullable<T>] extends [never] ? unknown : NonNullable<T>;
type OperationOf<M extends Method, R extends string> = `/v1/${R}` extends keyof paths ? NonNullable<paths[`/v1/${R}`][M]> : never;

/** A message in a request, where any field may be omitted. */
export type Input<T> = T extends (infer Element)[] ? Input<Element>[] : T extends object ? { [K in keyof T]?: Input<T[K]> } : T;

type Fields<Body> = Body extends Record<string, never> ? unknown : Input<Body>;

/** The routes that have a method, without the /v1/ prefix. */
export type ApiRoute<M extends Method> = {
  [P in keyof paths]: paths[P] extends Record<M, object> ? (P extends `/v1/${infer R}` ? R : never) : never;
}[keyof paths];

export type Params<M extends Method, R extends string> =
  OperationOf<M, R> extends { parameters: { path?: infer Path; query?: infer Search }; requestBody?: infer Body }
    ? OrNothing<Path> & OrNothing<Search> & Fields<JSONOf<OrNothing<Body>>>
    : never;

export type Result<M extends Method, R extends string> =
  OperationOf<M, R> extends { responses: { 200: infer Success } } ? JSONOf<Success> : never;

export type Query = Record<string, string | number | boolean | string[] | undefined>;

/** Encodes a query string. Empty values are omitted. */
export function search(query: Query): string {
  const out = new URLSearchParams();
  for (const [key, value] of Object.entries(query)) {
    if (Array.isArray(value)) for (const v of value) out.append(key, v);
    else if (value !== undefined && value !== "" && value !== false) out.set(key, String(value));
  }
  const text = out.toString();
  return text && `?${text}`;
}

/** A bulk operation refuses an empty criterion, which could be a variable that was never set. In the dashboard, it means any. */
const withoutEmpty = (selection: object) => Object.fromEntries(Object.entries(selection).filter(([, value]) => value?.length !== 0));

export function buildRequest(method: Method, route: string, params: unknown): ApiRequest {
  const rest = { ...(params as Query) };
  const path = route.replace(/\{(\w+)\}/g, (_, name: string) => {
    const value = String(rest[name]);
    delete rest[name];
    return encodeURIComponent(value);
  });
  const request = { method: method.toUpperCase(), url: `v1/${path}` };
  if (method === "get" || method === "delete") return { ...request, url: request.url + search(rest) };
  return { ...request, body: typeof rest.selection === "object" ? { ...rest, selection: withoutEmpty(rest.selection) } : rest };
}

const caller =
  <M extends Method>(method: M) =>
  <R extends ApiRoute<M>>(route: R, params: Params<M, R>, signal?: AbortSignal) =>
    send(buildRequest(method, route, params), signal) as Promise<Result<M, R>>;

export const get = caller("get");
export const post = caller("post");
export const put = caller("put");
export const del = caller("delete");

/** Returns an ID that makes a request safe to retry. Unlike randomUUID, getRandomValues works without TLS. */
export function requestID(): string {
  return Array.from(crypto.getRandomValues(new Uint8Array(12)), (b) => b.toString(16).padStart(2, "0")).join("");
}
