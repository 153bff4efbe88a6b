// Print a Swagger 2.0 description of the GitLab operations that waggle uses.
//
// It is derived from GitLab's own Go client. Each method is called with a transport that records the
// request and sends nothing, and the method's types give the parameters and the response. Every
// variable part of a path is "1".
package main

import (
	"encoding/json"
	"errors"
	"log"
	"net/http"
	"os"
	"reflect"
	"strings"

	gitlab "gitlab.com/gitlab-org/api/client-go/v3"
)

type object = map[string]any

var definitions = object{}

func listMethods(c *gitlab.Client) []any {
	return []any{
		c.Branches.GetBranch,
		c.Commits.GetCommit,
		c.Commits.GetCommitStatuses,
		c.Commits.SetCommitStatus,
		c.IssueLinks.ListIssueRelations,
		c.Issues.GetIssue,
		c.Issues.ListProjectIssues,
		c.Issues.UpdateIssue,
		c.Jobs.GetTraceFile,
		c.Jobs.ListPipelineBridges,
		c.Jobs.ListPipelineJobs,
		c.Labels.CreateLabel,
		c.Labels.ListLabels,
		c.MergeRequestApprovals.GetConfiguration,
		c.MergeRequests.CreateMergeRequest,
		c.MergeRequests.GetMergeRequest,
		c.MergeRequests.ListProjectMergeRequests,
		c.MergeRequests.UpdateMergeRequest,
		c.Notes.CreateIssueNote,
		c.Notes.CreateMergeRequestNote,
		c.Notes.DeleteIssueNote,
		c.Notes.DeleteMergeRequestNote,
		c.Notes.ListIssueNotes,
		c.Notes.ListMergeRequestNotes,
		c.PersonalAccessTokens.GetSinglePersonalAccessToken,
		c.Pipelines.ListProjectPipelines,
		c.ProjectMembers.ListAllProjectMembers,
		c.Projects.GetProject,
		c.ResourceLabelEvents.ListIssueLabelEvents,
		c.ResourceStateEvents.ListIssueStateEvents,
		c.Users.CurrentUser,
	}
}

type recorder struct{ request *http.Request }

func (r *recorder) RoundTrip(request *http.Request) (*http.Response, error) {
	r.request = request
	return nil, errors.New("the request was only recorded")
}

// describeType returns the schema of a type. Go decodes null into anything, so all are nullable.
func describeType(t reflect.Type) object {
	if t.Kind() == reflect.Pointer {
		return describeType(t.Elem())
	}
	schema := object{"x-nullable": true}
	switch zero := reflect.Zero(t); {
	case t.Kind() == reflect.String || t.Name() == "Time" || t.Name() == "ISOTime":
		schema["type"] = "string"
	case t.Kind() == reflect.Bool:
		schema["type"] = "boolean"
	case zero.CanInt():
		schema["type"] = "integer"
	case t.Kind() == reflect.Slice:
		schema["type"], schema["items"] = "array", describeType(t.Elem())
	case t.Kind() == reflect.Struct:
		name := strings.ReplaceAll(t.String(), "/", ".")
		if definitions[name] == nil {
			definitions[name] = schema
			schema["type"], schema["properties"] = "object", describeFields(t, "json")
		}
		return object{"$ref": "#/definitions/" + name}
	}
	return schema
}

func describeFields(t reflect.Type, tag string) object {
	fields := object{}
	for _, field := range reflect.VisibleFields(t) {
		if name, _, _ := strings.Cut(field.Tag.Get(tag), ","); name != "" && name != "-" {
			fields[name] = describeType(field.Type)
		}
	}
	return fields
}

// describeMethod calls a method, and returns its operation without the verb and the path.
func describeMethod(method reflect.Value, transport *recorder) object {
	var arguments []reflect.Value
	var options reflect.Type
	for i := range method.Type().NumIn() - 1 { // The last parameter is variadic.
		switch t := method.Type().In(i); t.Kind() {
		case reflect.Pointer:
			options = t.Elem()
			arguments = append(arguments, reflect.New(options))
		case reflect.Int64:
			arguments = append(arguments, reflect.ValueOf(int64(1)))
		default:
			arguments = append(arguments, reflect.ValueOf("1"))
		}
	}
	transport.request = nil
	method.Call(arguments)
	parameters := []object{}
	if options != nil && transport.request.Method == http.MethodGet {
		for name, schema := range describeFields(options, "url") {
			parameters = append(parameters, object{"in": "query", "name": name, "schema": schema})
		}
	} else if options != nil {
		parameters = append(parameters, object{"in": "body", "schema": describeType(options)})
	}
	responses := object{"204": object{}}
	if method.Type().NumOut() == 3 {
		status := "200"
		if transport.request.Method == http.MethodPost {
			status = "201"
		}
		responses = object{status: object{"schema": describeType(method.Type().Out(0))}}
	}
	return object{"parameters": parameters, "responses": responses}
}

func main() {
	transport := &recorder{}
	client, err := gitlab.NewClient("", gitlab.WithBaseURL("http://127.0.0.1"),
		gitlab.WithHTTPClient(&http.Client{Transport: transport}), gitlab.WithoutRetries())
	if err != nil {
		log.Fatal(err)
	}
	paths := map[string]object{}
	for _, method := range listMethods(client) {
		operation := describeMethod(reflect.ValueOf(method), transport)
		path := transport.request.URL.Path
		if paths[path] == nil {
			paths[path] = object{}
		}
		paths[path][strings.ToLower(transport.request.Method)] = operation
	}
	if err := json.NewEncoder(os.Stdout).Encode(object{"paths": paths, "definitions": definitions}); err != nil {
		log.Fatal(err)
	}
}
