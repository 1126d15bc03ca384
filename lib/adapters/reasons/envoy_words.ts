/**
 * The vocabulary of Envoy's configuration errors. Masking uses it to tell Envoy's own text from a fragment of a secret.
 * A word that is missing here may be masked needlessly, but is never a leak.
 *
 * @module
 */

const WORDS: ReadonlySet<string> = new Set(
  `
  a access action added adding addition additional address addresses admin after all allow allowed already also an and
  another any api argument array as at attribute authority available backend balancer be because been before between
  bind body bootstrap both buffer but by bytes cache call can cannot certificate certificates chain chains character
  characters check checks client close cluster clusters code codec column config configuration configured connect
  connection consider constraint contain contains content context control convert could create credential credentials
  current custom data default defined deprecated did didn directory disabled discovery does doesn domain domains
  duplicate duplicated duration during dynamic either element embedded empty enable enabled encoding end endpoint
  endpoints entry enum envoy equal error errors exactly exceeds exist existing exists expect expected extension
  extensions factory failed failure false field fields file files filter filters find first flow for format formatter
  found from function given greater group grpc handler has have header headers health host hosts http id identifier
  illegal implementation in include incomplete index initial initializing inline input inside instead integer internal
  invalid ip is it item items json key keys last layer least length less level limit line list listener listeners load
  loading local locality log logger logical lua malformed manager map match matcher matching maximum may message
  metadata method minimum mismatch missing mode module more multiple must name named names near negative network no
  node non not null number object of on one only open option options or order other out output override parameter
  parse parsing path paths pattern permitted pipe policy port positive prefix present priority private property proto
  protobuf protocol provided provider proxy range read reason refer reference regex registered rejected remote request
  required requires resolver resource resources response result retry route router routes rule rules runtime same
  scope scoped script second seconds secret secrets sequence server service session set setting settings should single
  size socket source specified specifier specify stat static stats status stream strict string struct support
  supported symbol syntax table target tcp terminal text than that the there this time timeout tls to token too
  transport true type typed types unable undefined unexpected unique unknown unsupported update upstream url use used
  user users using valid validation value values version virtual was weight when which while will with within without
  yaml zero
`.trim().split(/\s+/),
);

/** Whether a token is one of Envoy's words, or a snake_case or CamelCase identifier that consists of them. */
export function isEnvoyWord(token: string): boolean {
  return token.split(/_|(?<=[a-z])(?=[A-Z])/).every((part) => WORDS.has(part.toLowerCase()));
}
