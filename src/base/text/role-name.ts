/** The role of a node as people read it. INFO, JSON and metrics have `writer` for the primary. */

export const roleName = (role: string): string => (role === "writer" ? "primary" : role);
